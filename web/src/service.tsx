// One service: its deployment, its tasks and why they run where they do, how to reach it, and its logs.

import { useEffect, useRef, useState } from "preact/hooks";
import { deployment, restart, rollBack, rollBackStack, runJob, scale, updateImage } from "./actions";
import { Button } from "./button";
import { type ServiceDetail, useDetail } from "./detail";
import { ago, counted, duration, local, localNote, shortImage, zoned } from "./format";
import { Runs, TaskLogLink, Timeline } from "./history";
import { type Line, followLogs, merged } from "./logs";
import { type Host, type Service, type Task, activityOf, compare, describeWork, isJob, isWanted, look, releaseOf, runs, shortName, taskName } from "./model";
import { Outdated } from "./outdated";
import { CopyButton, Dot, Facts, type PageProps, Section, Swatch, Trouble, hostLink, logsLink, still } from "./parts";
import { ReleaseState } from "./release";
import { OwnRoutes } from "./routes";
import { ShellDialog } from "./shell";
import { Name, Text } from "./text";
import { Usage } from "./usage";
import { OwnVolumes } from "./volumes";

type Props = PageProps & { service: Service };

export function ServicePage({ cluster, now, act, service }: Props) {
  const detail = useDetail<ServiceDetail>(`/api/swarm-agent/v1/ui/services/${service.id}?secretive=1`, 10_000, [
    cluster.ofService.get(service.id),
    service,
  ]);
  const [shell, setShell] = useState<Task>();
  const volumes = Object.values(cluster.volumes).filter((volume) => volume.services.includes(service.id));
  // The sections below give the reasons for the problems of its routes and data.
  const [worst] = cluster.summary.problems.filter((one) => one.id === service.id || volumes.some(({ id }) => id === one.id));
  const problem = cluster.summary.problems.find((one) => one.id === service.id && one.kind === "service");
  const release = releaseOf(cluster, service.stack);
  const isRecorded = Object.values(cluster.deployments).some((one) => one.stack === service.stack);
  const job = isJob(service);
  const state = describeWork(service) || `${service.running} of ${counted(service.wanted, "task runs", "tasks run")}`;
  const calm = activityOf(service) === "running" ? "ok" : "idle";
  return (
    <>
      <header class="title">
        <div>
          <h1 class="named">
            <Swatch name={service.name} />
            <Name of={service.name} />
          </h1>
          <p aria-live="polite">
            <Dot level={worst?.severity ?? (service.update?.state === "updating" ? "busy" : calm)} />
            {state}
            <Trouble problem={problem ?? (worst && { ...worst, text: `${worst.name}: ${worst.text}`, reason: "" })} />
          </p>
        </div>
        {act && (
          <div class="actions">
            {service.mode === "replicated" && <Button onClick={() => act(scale(service))}>Scale</Button>}
            <Button onClick={() => act(updateImage(service))}>Update image</Button>
            {detail?.can_roll_back && !isUnderWay(service) && <Button onClick={() => act(rollBack(service))}>Roll back</Button>}
            {isRecorded && !release?.release && <Button onClick={() => act(rollBackStack(service.stack))}>Roll back</Button>}
            <Button onClick={() => act(job ? runJob(service) : restart(service))}>{job ? "Run now" : "Restart"}</Button>
          </div>
        )}
      </header>
      {release && (
        <section>
          <ReleaseState release={release} act={act} />
        </section>
      )}
      {!release?.release && <Deployment detail={detail} service={service} act={act} now={now} />}
      <OwnRoutes service={service} cluster={cluster} now={now} />
      <Usage of={service} now={now} />
      <OwnVolumes volumes={volumes} warnings={detail?.data_warnings} cluster={cluster} now={now} />
      <div class="columns">
        <div>
          <Section title="Tasks">
            <Slots detail={detail} cluster={cluster} now={now} service={service} shell={act && setShell} />
          </Section>
          <Runs runs={detail?.runs ?? []} service={service} />
          <Timeline entries={detail?.timeline ?? []} service={service} />
          <Logs cluster={cluster} service={service} />
        </div>
        <aside>
          <Section title="About">
            <Facts
              of={[
                ["Image", shortImage(service.image)],
                ["Mode", service.mode],
                ["Schedule", service.schedule && `${service.schedule}${/TZ=|@every/.test(service.schedule) ? "" : " (UTC)"}`],
                ["Next run", zoned(detail?.next_run ?? "")],
                ["Stack", service.stack],
                ["Changed", ago(service.updated, now)],
                ["Reach it at", detail?.reach.length ? <Reach of={detail.reach} /> : ""],
              ]}
            />
            <a href={`#/events?${new URLSearchParams({ q: service.name }).toString()}`}>Events of this service</a>
          </Section>
          <Outdated cluster={cluster} now={now} only={service.name} />
          {!!detail?.why.length && (
            <Section title="Explanation">
              <ul class="why">
                {detail.why.map((text) => (
                  <li key={text}>
                    <Text of={text} />
                  </li>
                ))}
              </ul>
            </Section>
          )}
          {detail && <ComposeFile service={service} redacted={detail.compose} mayShow={!!act} />}
        </aside>
      </div>
      {shell && <ShellDialog task={shell.id} name={taskName(shell, cluster.services)} close={() => setShell(undefined)} />}
    </>
  );
}

const HIDDEN = '"…"';

/** The browser gets the values only after the click. */
function ComposeFile({ service, redacted, mayShow }: { service: Service; redacted: string; mayShow: boolean }) {
  const [shown, setShown] = useState(false);
  const hides = mayShow && redacted.includes(HIDDEN);
  const button = (
    <Button class="quiet" onClick={() => setShown(!shown)}>
      {shown ? "Hide values" : "Show values"}
    </Button>
  );
  return (
    <Section title="Compose file" note={hides ? button : <CopyButton text={redacted} />}>
      {hides && shown ? <WholeComposeFile service={service} /> : <pre tabIndex={0}>{redacted}</pre>}
    </Section>
  );
}

function WholeComposeFile({ service }: { service: Service }) {
  const text = useDetail<ServiceDetail>(`/api/swarm-agent/v1/ui/services/${service.id}`, 60_000, [service.updated])?.compose;
  if (!text) return <div class="loading" />;
  return (
    <>
      <pre tabIndex={0}>{text}</pre>
      {text.includes(HIDDEN) && <p class="hint">This stack has stored variables, so some values stay hidden.</p>}
      <CopyButton text={text} />
    </>
  );
}

const isUnderWay = ({ update }: Service) => !!update && !update.state.endsWith("completed");

const Reach = ({ of }: { of: string[] }) => (
  <ul>
    {of.map((place) => (
      <li key={place}>
        {/^https?:\/\//.test(place) ? (
          <a href={place} target="_blank" rel="noreferrer">
            {place.replace(/^https?:\/\//, "")}
          </a>
        ) : (
          <Text of={place} />
        )}
      </li>
    ))}
  </ul>
);

function Deployment({ detail, service, act, now }: Omit<Props, "cluster"> & { detail: ServiceDetail | undefined }) {
  if (!isUnderWay(service)) return null;
  const { state, message } = service.update!; // the stream is ahead of the detail
  const paused = state.endsWith("paused");
  const update = detail?.update;
  return (
    <section class={`deployment ${paused ? "warning" : "busy"}`} aria-label="Deployment">
      <header>
        <h2>
          {state.startsWith("rollback") ? "Rollback" : "Update"} {paused ? "paused" : "in progress"}
        </h2>
        <div class="note">{update && `${update.done} of ${counted(update.total, "task")}, started ${ago(update.started, now)}`}</div>
      </header>
      <progress max={update?.total || 1} value={update?.done ?? 0} aria-label="Updated tasks" />
      <p>
        <Text of={(!paused && update?.waits_for) || message} />
      </p>
      {act && (
        <div class="actions">
          <Button onClick={() => act(deployment(service, paused ? "continue" : "pause"))}>{paused ? "Continue" : "Pause"}</Button>
          {detail?.can_roll_back && <Button onClick={() => act(rollBack(service))}>Roll back</Button>}
        </div>
      )}
    </section>
  );
}

function Slots(props: Omit<Props, "act"> & { detail: ServiceDetail | undefined; shell: ((task: Task) => void) | undefined }) {
  const { detail, cluster, now, service, shell } = props;
  if (!detail) return <div class="loading" />;
  const hostName = (id: string) => cluster.nodes[id]?.name ?? "";
  // A slot whose task was stopped on purpose is not wanted any more: the service was scaled down.
  const slots = detail.slots
    .filter(({ tasks }) => tasks.some(isWanted) || tasks[0]?.state !== "shutdown")
    .sort((a, b) => a.slot - b.slot || compare(hostName(a.node), hostName(b.node)));
  if (!slots.length) return <p class="empty">This service has no tasks.</p>;
  return (
    <ul class="slots">
      {slots.map(({ slot, node, tasks: told }) => {
        const tasks = told.map((task) => ({ ...task, ...cluster.tasks[task.id] })); // the stream is ahead of the detail
        // An update may try a newer task while the old one still serves.
        const present = [...new Set([...tasks.filter(runs), ...tasks.slice(0, 1)])];
        const earlier = tasks.filter((task) => !present.includes(task));
        return (
          <li key={`${slot}/${node}`}>
            {present.map((task) => {
              const host = hostName(task.node);
              return (
                <div key={task.id}>
                  <div class="slot">
                    <span class="name">
                      <Name of={slot ? `${shortName(service)}.${slot}` : host || service.name} />
                    </span>
                    <TaskState task={task} host={cluster.nodes[task.node]} now={now} />
                    <span class="where">{host ? <a href={hostLink(host)}>{host}</a> : "no host yet"}</span>
                    {shell && task.state === "running" && (
                      <Button class="quiet" onClick={() => shell(task)}>
                        Shell
                      </Button>
                    )}
                  </div>
                  <TaskEnd task={task} service={service} />
                </div>
              );
            })}
            {earlier.length > 0 && (
              <details>
                <summary>
                  {counted(earlier.length, "earlier task")}
                </summary>
                <ol>
                  {earlier.map((old) => (
                    <li key={old.id}>
                      <TaskState task={old} host={cluster.nodes[old.node]} now={now} /> on {hostName(old.node) || "no host"}
                      <TaskEnd task={old} service={service} />
                      {old.cause && (
                        <span class="reason">
                          Why it started: <Text of={old.cause} />
                        </span>
                      )}
                    </li>
                  ))}
                </ol>
              </details>
            )}
          </li>
        );
      })}
    </ul>
  );
}

const LEVELS = { running: "ok", starting: "busy", waiting: "warning", failed: "bad", done: "idle" };

/** A task that is no longer wanted has the state "running" until its host reports, which a lost host never does. */
export function TaskState({ task, host, now }: { task: Task; host: Host | undefined; now: number }) {
  const unwanted = task.state === "running" && !isWanted(task);
  return (
    <span class="task-state">
      <Dot level={unwanted ? "idle" : LEVELS[look(task)]} />
      {unwanted ? (host?.state === "ready" ? "stopping" : "given up") : `${task.state} `}
      {!unwanted && <time datetime={task.since}>{duration(now - Date.parse(task.since))}</time>}
    </span>
  );
}

/** Why a task has ended, or cannot start. */
export const TaskEnd = ({ task, service }: { task: Task; service: Service | undefined }) =>
  task.end || task.error ? (
    <p class="reason">
      <Text of={task.end || task.error} /> {service && task.container && <TaskLogLink service={service} task={task.id} />}
    </p>
  ) : null;

const MOST_LINES = 2000;

const LiveLine = still(({ line, name }: { line: Line; name: string }) => (
  <p class={line.error ? "stderr" : ""}>
    <time title={zoned(line.time)}>{local(line.time).slice(11)}</time>
    <b>
      <Name of={name} />
    </b>
    <span>
      <Text of={line.text} verbatim />
    </span>
  </p>
));

function Logs({ cluster, service }: { cluster: Props["cluster"]; service: Service }) {
  const [lines, setLines] = useState<Line[]>([]);
  const [filter, setFilter] = useState("");
  const [error, setError] = useState("");
  const box = useRef<HTMLDivElement>(null);
  const atEnd = useRef(true);
  useEffect(() => {
    const stop = new AbortController();
    let waiting: Line[] = [];
    const add = (more: Line[]) => {
      // A busy service logs faster than anybody reads: draw once per frame.
      if (!waiting.length) {
        requestAnimationFrame(() => {
          const fresh = waiting;
          waiting = [];
          setLines((old) => merged(old, fresh, MOST_LINES));
        });
      }
      waiting = merged(waiting, more, MOST_LINES); // a hidden tab draws no frames
    };
    void followLogs(service.id, add, setError, stop.signal);
    return () => stop.abort();
  }, [service.id]);
  useEffect(() => {
    if (atEnd.current && box.current) box.current.scrollTop = box.current.scrollHeight;
  });
  const word = filter.toLowerCase();
  const name = (line: Line) => {
    const task = cluster.tasks[line.task];
    return task ? shortName({ ...service, name: taskName(task, cluster.services) }) : line.task.slice(0, 8);
  };
  const shown = word ? lines.filter((line) => `${name(line)} ${line.text}`.toLowerCase().includes(word)) : lines;
  return (
    <Section
      class="logs"
      title="Live log"
      note={
        <input
          type="search"
          placeholder="Filter lines"
          aria-label="Filter log lines"
          value={filter}
          onInput={(event) => setFilter(event.currentTarget.value)}
        />
      }
    >
      <p class="hint">
        {localNote()}. <a href={logsLink(service.stack, service.name)}>Search past logs</a>
      </p>
      <div
        class="log"
        role="log"
        aria-live="off"
        tabIndex={0}
        ref={box}
        onScroll={({ currentTarget: { scrollTop, scrollHeight, clientHeight } }) => {
          atEnd.current = scrollTop + clientHeight > scrollHeight - 20;
        }}
      >
        {shown.map((line) => (
          <LiveLine key={line.key} line={line} name={name(line)} />
        ))}
        {!shown.length && <p class="empty">{error || (word ? "No matching lines." : "No existing task has output.")}</p>}
      </div>
    </Section>
  );
}
