// One service: its deployment, its tasks and why they run where they do, how to reach it, and its logs.

import { useEffect, useRef, useState } from "preact/hooks";
import { deployment, restart, rollBack, runJob, scale, updateImage } from "./actions";
import { type ServiceDetail, useDetail } from "./detail";
import { ago, counted, duration, local, shortImage } from "./format";
import { type Line, followLogs, merged } from "./logs";
import { type Service, type Task, compare, isDone, isJob, isWanted, jobState, look, taskName } from "./model";
import { CopyButton, Dot, Facts, type PageProps, Section, Swatch, Trouble, hostLink } from "./parts";
import { OwnRoutes } from "./routes";
import { ShellDialog } from "./shell";
import { OwnVolumes } from "./volumes";

type Props = PageProps & { service: Service };

export function ServicePage({ cluster, now, act, service }: Props) {
  const detail = useDetail<ServiceDetail>(`/api/swarm-agent/v1/ui/services/${service.id}`, 10_000, [
    cluster.ofService.get(service.id),
    service,
  ]);
  const [shell, setShell] = useState<Task>();
  const volumes = Object.values(cluster.volumes).filter((volume) => volume.services.includes(service.id));
  // The sections below give the reasons for the problems of its routes and data.
  const [worst] = cluster.summary.problems.filter((one) => one.id === service.id || volumes.some(({ id }) => id === one.id));
  const problem = cluster.summary.problems.find((one) => one.id === service.id && one.kind === "service");
  const job = isJob(service);
  const work = service.wanted || service.completed ? jobState(service) : "no run is under way";
  const state = job || isDone(service) ? work : `${service.running} of ${counted(service.wanted, "task runs", "tasks run")}`;
  return (
    <>
      <header class="title">
        <div>
          <h1>
            <Swatch name={service.name} />
            {service.name}
          </h1>
          <p aria-live="polite">
            <Dot level={worst?.severity ?? (service.update?.state === "updating" ? "busy" : "ok")} />
            {state}
            <Trouble problem={problem ?? (worst && { ...worst, text: `${worst.name}: ${worst.text}`, reason: "" })} />
          </p>
        </div>
        {act && (
          <div class="actions">
            {service.mode === "replicated" && <button onClick={() => act(scale(service))}>Scale</button>}
            <button onClick={() => act(updateImage(service))}>Update image</button>
            {detail?.can_roll_back && !isUnderWay(service) && <button onClick={() => act(rollBack(service))}>Roll back</button>}
            <button onClick={() => act(job ? runJob(service) : restart(service))}>{job ? "Run now" : "Restart"}</button>
          </div>
        )}
      </header>
      <Deployment detail={detail} service={service} act={act} now={now} />
      <OwnRoutes service={service} cluster={cluster} now={now} />
      <OwnVolumes volumes={volumes} warnings={detail?.data_warnings} cluster={cluster} now={now} />
      <div class="columns">
        <div>
          <Section title="Tasks">
            <Slots detail={detail} cluster={cluster} now={now} service={service} shell={act && setShell} />
          </Section>
          <Logs cluster={cluster} service={service} />
        </div>
        <aside>
          <Section title="About">
            <Facts
              of={[
                ["Image", shortImage(service.image)],
                ["Mode", service.mode],
                ["Stack", service.stack],
                ["Deployed", ago(service.updated, now)],
                ["Reach it at", detail?.reach.length ? <Reach of={detail.reach} /> : ""],
              ]}
            />
            <a href={`#/events?${new URLSearchParams({ q: service.name }).toString()}`}>Events of this service</a>
          </Section>
          {!!detail?.why.length && (
            <Section title="Explanation">
              <ul class="why">
                {detail.why.map((text) => (
                  <li key={text}>{text}</li>
                ))}
              </ul>
            </Section>
          )}
          {detail && (
            <Section title="Compose file" note={<CopyButton text={detail.compose} />}>
              <pre tabIndex={0}>{detail.compose}</pre>
            </Section>
          )}
        </aside>
      </div>
      {shell && <ShellDialog task={shell.id} name={taskName(shell, cluster.services)} close={() => setShell(undefined)} />}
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
          place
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
      <p>{(!paused && update?.waits_for) || message}</p>
      {act && (
        <div class="actions">
          <button onClick={() => act(deployment(service, paused ? "continue" : "pause"))}>{paused ? "Continue" : "Pause"}</button>
          {detail?.can_roll_back && <button onClick={() => act(rollBack(service))}>Roll back</button>}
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
    .filter(({ tasks: [task] }) => task && (isWanted(task) || task.state !== "shutdown"))
    .sort((a, b) => a.slot - b.slot || compare(hostName(a.node), hostName(b.node)));
  if (!slots.length) return <p class="empty">This service has no tasks.</p>;
  return (
    <ul class="slots">
      {slots.map(({ slot, node, tasks: [task, ...earlier] }) => {
        if (!task) return null;
        // The stream is ahead of the detail.
        const present = { ...task, ...cluster.tasks[task.id] };
        const host = hostName(present.node);
        return (
          <li key={`${slot}/${node}`}>
            <div class="slot">
              <span class="name">{slot ? taskName(present, cluster.services) : host || service.name}</span>
              <TaskState task={present} now={now} />
              <span class="where">{host ? <a href={hostLink(host)}>{host}</a> : "no host yet"}</span>
              {shell && present.state === "running" && (
                <button class="quiet" onClick={() => shell(present)}>
                  Shell
                </button>
              )}
            </div>
            {present.error && <p class="reason">{present.error}</p>}
            {earlier.length > 0 && (
              <details>
                <summary>
                  {counted(earlier.length, "earlier task")}
                </summary>
                <ol>
                  {earlier.map((old) => (
                    <li key={old.id}>
                      <TaskState task={old} now={now} /> on {hostName(old.node) || "no host"}
                      {old.error && <span class="reason">{old.error}</span>}
                      {old.cause && <span class="reason">{old.cause}</span>}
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

export const TaskState = ({ task, now }: { task: Task; now: number }) => (
  <span class="task-state">
    <Dot level={LEVELS[look(task)]} />
    {task.state} <time datetime={task.since}>{duration(now - Date.parse(task.since))}</time>
  </span>
);

const MOST_LINES = 2000;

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
    return task ? taskName(task, cluster.services) : line.task.slice(0, 8);
  };
  const shown = word ? lines.filter((line) => `${name(line)} ${line.text}`.toLowerCase().includes(word)) : lines;
  return (
    <Section
      class="logs"
      title="Logs"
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
          <p key={line.key} class={line.error ? "stderr" : ""}>
            <time title={line.time}>{local(line.time).slice(11)}</time>
            <b>{name(line)}</b>
            <span>{line.text}</span>
          </p>
        ))}
        {!shown.length && <p class="empty">{error || (word ? "No matching lines." : "No output yet.")}</p>}
      </div>
    </Section>
  );
}
