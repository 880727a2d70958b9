// A service's past: why its tasks ended, and the runs of a job.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { Button } from "./button";
import type { Run, TimelineEntry } from "./detail";
import { duration, local, localNote, zoned } from "./format";
import type { Service } from "./model";
import { Advice, Dot, Section, logsLink } from "./parts";
import { Text } from "./text";

const FIRST = 8;
const RESULTS = { running: "busy", retrying: "warning", succeeded: "ok", failed: "bad", interrupted: "warning", missed: "warning" };

export const TaskLogLink = ({ service, task, text = "Log" }: { service: Service; task: string; text?: string }) => (
  <a class="to-log" href={logsLink(service.stack, service.name, task)}>
    {text}
  </a>
);

export function Timeline({ entries, service }: { entries: TimelineEntry[]; service: Service }) {
  const rows = entries.map(({ time, failed, kind, text, remedy, log_tasks: tasks }) => ({
    time,
    remedy,
    level: failed ? "bad" : kind === "deployment" ? "busy" : "idle",
    text,
    links: tasks.map((task, at) => <TaskLogLink service={service} task={task} text={tasks.length < 2 ? "Log" : at ? "Last log" : "First log"} />),
  }));
  return <History title="Timeline" rows={rows} />;
}

export function Runs({ runs, service }: { runs: Run[]; service: Service }) {
  const rows = runs.map((run) => ({
    time: run.started_at,
    remedy: run.remedy,
    level: RESULTS[run.result],
    text: describeRun(run),
    links: run.task_id && <TaskLogLink service={service} task={run.task_id} />,
  }));
  return <History title="Runs" rows={rows} />;
}

function describeRun({ number, result, seconds, host, text, count, first_time }: Run): string {
  const length = seconds < 120 ? `${Math.round(seconds)} s` : seconds < 7200 ? `${Math.round(seconds / 60)} min` : duration(seconds * 1000);
  const isOpen = result === "running" || result === "retrying";
  const what = number === null ? "Missed run" : `Run ${number} ${result} ${isOpen ? "for" : "after"} ${length}`;
  const why = text && result !== "succeeded" ? `: ${text}` : "";
  return `${what}${host && ` on ${host}`}${why}${count > 1 ? ` (the last of ${count} since ${local(first_time)})` : ""}`;
}

interface Row {
  time: string;
  level: string;
  text: string;
  remedy: string;
  links: ComponentChildren;
}

/** At first it has the newest rows and the newest failures, so that a day's deployments do not bury last night's crash. */
function History({ title, rows }: { title: string; rows: Row[] }) {
  const [all, setAll] = useState(false);
  if (!rows.length) return null;
  const failures = rows.filter((row) => row.level === "bad").slice(0, FIRST);
  const few = rows.filter((row, at) => at < FIRST || failures.includes(row));
  return (
    <Section title={title} class={`history ${title.toLowerCase()}`} note={localNote()}>
      <ol>
        {(all ? rows : few).map(({ time, level, text, remedy, links }) => (
          <li>
            <time datetime={time} title={zoned(time)}>
              <Dot level={level} />
              {local(time)}
            </time>
            <div>
              <Text of={text} /> {links}
              {remedy && (
                <p class="reason">
                  <Advice text={remedy} />
                </p>
              )}
            </div>
          </li>
        ))}
      </ol>
      {few.length < rows.length && (
        <Button class="quiet" onClick={() => setAll(!all)}>
          {all ? "Show fewer" : `Show all ${rows.length}`}
        </Button>
      )}
    </Section>
  );
}
