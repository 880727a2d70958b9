// The page that searches the kept logs of a stack, a service or a task. None of them needs to exist any more.

import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { Button, SubmitButton } from "./button";
import { count, counted, local, localNote } from "./format";
import { useKept } from "./kept";
import { type Cluster, compare, runs, shortName, stackNames, taskName } from "./model";
import { type PageProps, Remark, Section, logsLink, serviceLink, still } from "./parts";
import { type Filter, type Found, type KeptLine, type Scope, parseTime, searchLogs } from "./search";
import { Name, Text } from "./text";

const LONG_LINE = 2000; // characters that are drawn without a click

export function SearchPage({ cluster, scope }: PageProps & { scope: Scope }) {
  const { stack, service, task } = scope;
  const [filter, setFilter] = useKept<Filter | Error>("filter", { grep: "", since: "0", until: "0", requests: false });
  const [found, setFound] = useState<Found | Error>();
  const [logged, setLogged] = useState<string[]>([]);
  // `older` replaces `until` while the user pages back in one search.
  const [paged, setPaged] = useKept("paged", { stack, service, filter, until: "" });
  const older = paged.stack === stack && paged.service === service && paged.filter === filter ? paged.until : "";
  const setOlder = (until: string) => setPaged({ stack, service, filter, until });
  useLayoutEffect(() => setLogged([]), [stack]);
  useEffect(() => {
    if (filter instanceof Error) return setFound(filter);
    const stop = new AbortController();
    const finish = (answer: Found | Error) => {
      if (stop.signal.aborted) return;
      setFound(answer);
      if (!(answer instanceof Error)) setLogged(answer.services);
    };
    setFound(undefined);
    searchLogs(scope, { ...filter, until: older || filter.until }, stop.signal).then(finish, finish);
    return () => stop.abort();
  }, [stack, service, task, filter, older]);
  return (
    <>
      <h1>
        Logs of <Text of={service || stack || "services without a stack"} />
      </h1>
      {task && (
        <p class="hint">
          Only task {task.slice(0, 12)}. <a href={logsLink(stack, service)}>Show all tasks</a>
        </p>
      )}
      <section>
        <SearchForm cluster={cluster} scope={scope} logged={logged} search={setFilter} />
      </section>
      <Section title="Lines" class="found" note={localNote()}>
        {!found ? (
          <p class="empty" role="status">
            Searching …
          </p>
        ) : found instanceof Error ? (
          <p class="error" role="alert">
            {found.message}
          </p>
        ) : (
          <>
            <Notices found={found} cluster={cluster} task={task} />
            {found.older && (
              <Remark>
                Older lines are left out: the page shows {count(found.lines.length)} at a time.{" "}
                <Button class="quiet" onClick={() => setOlder(found.older)}>
                  Show older lines
                </Button>
              </Remark>
            )}
            {older && (
              <Remark>
                Newer lines are left out.{" "}
                <Button class="quiet" onClick={() => setOlder("")}>
                  Show the newest
                </Button>
              </Remark>
            )}
            <Lines found={found} stack={stack} />
          </>
        )}
      </Section>
    </>
  );
}

/** The fields have no names, so that not even a failing script lets the browser put them into the address. */
function SearchForm(props: { cluster: Cluster; scope: Scope; logged: string[]; search: (filter: Filter | Error) => void }) {
  const { cluster, scope, logged, search } = props;
  const { stack, service } = scope;
  const present = Object.values(cluster.services).flatMap((one) => (one.stack === stack ? one.name : []));
  const [typed, setTyped] = useKept("form", { pattern: "", since: "", until: "", requests: false });
  const submit = (event: Event) => {
    event.preventDefault();
    const field = (id: string) => document.getElementById(id) as HTMLInputElement;
    const form = { pattern: field("pattern").value, since: field("since").value, until: field("until").value, requests: field("requests").checked };
    const time = (text: string) => parseTime(text.trim(), Date.now() - cluster.skew);
    setTyped(form);
    try {
      const [since, until] = [time(form.since), time(form.until)];
      if (Number(until) && Number(until) < Number(since)) throw new Error("“Until” is earlier than “Since”. For ages, write since 3d and until 2d.");
      search({ grep: form.pattern, since, until, requests: form.requests });
    } catch (error) {
      search(error as Error);
    }
  };
  return (
    <form class="search" role="search" autocomplete="off" autocapitalize="off" spellcheck={false} onSubmit={submit}>
      <label>
        Stack
        <select value={stack} onChange={(event) => (location.hash = logsLink(event.currentTarget.value))}>
          {[...new Set([...stackNames(cluster), stack, ""])].map((name) => (
            <option key={name} value={name}>
              {name || "Without a stack"}
            </option>
          ))}
        </select>
      </label>
      <label>
        Service
        <select value={service} onChange={(event) => (location.hash = logsLink(stack, event.currentTarget.value))}>
          {[...new Set(["", service, ...present, ...logged])].sort(compare).map((name) => (
            <option key={name} value={name}>
              {name ? `${shortName({ name, stack })}${present.includes(name) ? "" : " (removed)"}` : "All services"}
            </option>
          ))}
        </select>
      </label>
      <label>
        Since
        <input id="since" defaultValue={typed.since} placeholder="3d" />
      </label>
      <label>
        Until
        <input id="until" defaultValue={typed.until} placeholder="2026-01-31 14:00" />
      </label>
      <label class="pattern">
        Pattern
        <input id="pattern" defaultValue={typed.pattern} maxLength={1000} placeholder="(?i)error|timeout" />
      </label>
      <label class="choice">
        <input id="requests" type="checkbox" defaultChecked={typed.requests} onChange={submit} />
        Failed and slow requests
      </label>
      <SubmitButton>Search</SubmitButton>
    </form>
  );
}

function Notices({ found: { notices, unkept }, cluster, task }: { found: Found; cluster: Cluster; task: string }) {
  const silent = notices.filter((one) => one.Notice === "unreachable").map((one) => one.Host);
  const missing = unkept.flatMap((id) => cluster.tasks[id] ?? []).filter((one) => (task || runs(one)) && !silent.includes(cluster.nodes[one.node]?.name));
  const names = (service: string) => missing.filter((one) => one.service === service).map((one) => taskName(one, cluster.services));
  const failures = notices.filter((one) => one.Notice === "failed");
  return (
    <>
      {failures.length > 0 && (
        <div class="error" role="alert">
          {failures.map((one) => (
            <p>{one.Text}</p>
          ))}
        </div>
      )}
      {notices.map((one) => one.Notice !== "failed" && <Remark>{one.Text}</Remark>)}
      {[...new Set(missing.map((one) => one.service))].map((id) => (
        <Remark key={id}>
          No host keeps the log of <Text of={[...new Set(names(id))].join(", ")} />, as with another log driver, so it was not searched. See the{" "}
          <a href={serviceLink(cluster.services[id]?.name ?? id)}>live log</a>.
        </Remark>
      ))}
    </>
  );
}

const Lines = still((props: { found: Found; stack: string }) => <LineBox {...props} />);

function LineBox({ found: { lines, notices }, stack }: { found: Found; stack: string }) {
  const box = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => void (box.current!.scrollTop = box.current!.scrollHeight), [lines]);
  const isWhole = notices.every((one) => one.Notice === "gap");
  return (
    <div class="log" role="log" aria-live="off" tabIndex={0} ref={box}>
      {lines.map((line) => (
        <Line line={line} stack={stack} />
      ))}
      {!lines.length && <p class="empty">{isWhole ? "No line was found." : "No line was found, but the search is incomplete."}</p>}
    </div>
  );
}

function Line({ line, stack }: { line: KeptLine; stack: string }) {
  const [most, setMost] = useState(LONG_LINE);
  const isRequest = line.Stream === "request"; // its host is the router's
  const replica = line.Slot || (isRequest ? "" : line.Host);
  const name = <Name of={[shortName({ name: line.Service, stack }), replica].filter(Boolean).join(".")} />;
  return (
    <p class={line.Stream}>
      <time title={`${line.Time} on ${line.Host}`}>{local(line.Time)}</time>
      <b>{line.Task ? <a href={logsLink(stack, line.Service, line.Task)}>{name}</a> : name}</b>
      <span>
        <Text of={line.Text.slice(0, most)} verbatim />
        {line.Text.length > most && (
          <Button class="quiet" onClick={() => setMost(Infinity)}>
            Show {counted(line.Text.length - most, "more character")}
          </Button>
        )}
      </span>
    </p>
  );
}
