// What services and hosts use: figures for the first page, and charts of an hour up to a month.

import { useState } from "preact/hooks";
import { Button } from "./button";
import { Chart, type Mark, levelOfMark } from "./chart";
import { type Samples, useDetail } from "./detail";
import { ago, bytes, count, milliseconds, percent, rate, zoned } from "./format";
import type { Cluster, Host, Service } from "./model";
import { Advice, Dot, Remark, Section } from "./parts";
import { Text } from "./text";

export interface UsageRow {
  Name: string;
  Used: number | null;
  CPU: number | null;
  Peak: number | null;
  Limit: number;
  Series: Record<string, Samples | undefined>;
  Marks: Mark[];
}

export interface UsageReport {
  Start: string;
  Step: number;
  Services: UsageRow[];
  Hosts: UsageRow[];
  Disks: UsageRow[];
  Missing: string[];
}

const PERIODS = { Hour: 3600, Day: 86400, Week: 7 * 86400, Month: 30 * 86400 };
type Period = keyof typeof PERIODS;
const LISTED_MARKS = 5;

const pathOf = (query: Record<string, string>) => `/api/swarm-agent/v1/usage?${new URLSearchParams(query).toString()}`;

/** The present figures of all services and hosts. Each question reaches every host, so it is rare. */
export const usePresent = (cluster: Cluster) =>
  useDetail<UsageReport>(pathOf({ of: "services,hosts" }), Math.max(10_000, 500 * Object.keys(cluster.nodes).length), []);

export const byRowName = (rows: UsageRow[] = []) => new Map(rows.map((row) => [row.Name, row]));

/** What is worth doing, although nothing fails. */
export function AdviceList({ cluster }: { cluster: Cluster }) {
  const found = useDetail<{ text: string; remedy: string }[]>("/api/swarm-agent/v1/ui/advice", 60_000, [cluster.summary.state]);
  return (
    <>
      {found?.slice(0, 5).map(({ text, remedy }) => (
        <p key={text} class="remark loss">
          <Dot level="idle" />
          <span>
            <Advice text={`Advice: ${text}; ${remedy}`} />
          </span>
        </p>
      ))}
    </>
  );
}

let lastPeriod: Period = "Hour"; // the next page shows the same

/** The charts of a service or a host. */
export function Usage({ of, now }: { of: Service | Host; now: number }) {
  const [period, setPeriod] = useState(lastPeriod);
  const isHost = "availability" in of;
  const subject: Record<string, string> = isHost ? { of: "hosts", node: of.id } : { of: "requests", names: of.name, stack: of.stack };
  const report = useDetail<UsageReport>(pathOf({ ...subject, seconds: String(PERIODS[period]), points: "360" }), period === "Hour" ? 10_000 : 60_000, []);
  const row = report && [...report.Services, ...report.Hosts][0];
  const buttons = (Object.keys(PERIODS) as Period[]).map((one) => (
    <Button key={one} class="quiet" aria-pressed={one === period} onClick={() => setPeriod((lastPeriod = one))}>
      {one}
    </Button>
  ));
  return (
    <Section title="Usage" class="charts" note={buttons}>
      {!report ? (
        <div class="loading" />
      ) : row && Object.values(row.Series).some((values) => values?.some((value) => value !== null)) ? (
        <Charts report={report} row={row} isHost={isHost} now={now} />
      ) : (
        <p class="empty">{report.Missing.length ? "Each host keeps its own figures." : "Nothing was measured in this time."}</p>
      )}
      {report?.Missing.slice(0, 3).map((text) => <Remark key={text}>{`T${text.slice(1)}`}</Remark>)}
    </Section>
  );
}

function Charts({ report, row, isHost, now }: { report: UsageReport; row: UsageRow; isHost: boolean; now: number }) {
  const frame = { start: Date.parse(report.Start) / 1000, step: report.Step, marks: row.Marks };
  const lines = (names: Record<string, string>) => Object.entries(names).map(([figure, name]) => ({ name, values: row.Series[figure] ?? [] }));
  const whole = (value: number) => count(Math.round(value));
  const per = report.Step < 3600 ? `${report.Step / 60} min` : `${report.Step / 3600} h`;
  const limit = row.Limit ? (isHost ? ` of ${bytes(row.Limit)}` : `, its limit ${bytes(row.Limit)}`) : "";
  return (
    <>
      <div class="grid">
        <Chart title="Memory" lines={lines({ Used: "mean", Peak: isHost ? "peak" : "task peak" })} format={bytes} top={isHost ? row.Limit : 0} {...frame} />
        <Chart title="CPU" lines={lines({ CPU: "mean" })} format={percent} top={isHost ? 100 : 0} {...frame} />
        <Chart title="Network" lines={lines({ NetIn: "mean in", NetOut: "out" })} format={rate} {...frame} />
        {report.Disks.map((disk) => (
          <Chart key={disk.Name} title={report.Disks.length > 1 ? `Disk of ${disk.Name}` : "Disk"} lines={[{ name: "mean", values: disk.Series.Used ?? [] }]} format={bytes} top={disk.Limit} {...frame} />
        ))}
        {row.Series.Requests && (
          <>
            <Chart title={`Requests in ${per}`} lines={lines({ Requests: "total" })} format={whole} {...frame} />
            <Chart title={`Errors in ${per}`} lines={lines({ ServerErrors: "5xx", ClientErrors: "4xx" })} format={whole} {...frame} />
            <Chart title="Latency" lines={lines({ Slow: "p95", Median: "median" })} format={milliseconds} {...frame} />
          </>
        )}
      </div>
      {row.Peak !== null && <p class="hint">{`${isHost ? "The most memory" : "The most memory of one task"} was ${bytes(row.Peak)}${limit}.`}</p>}
      <ul class="marks">
        {row.Marks.slice(-LISTED_MARKS).reverse().map((mark) => (
          <li key={mark.Time + mark.Text} class="hint" title={zoned(mark.Time)}>
            <Dot level={levelOfMark(mark)} />
            <Text of={`${ago(mark.Time, now)}: ${mark.Text}`} />
          </li>
        ))}
      </ul>
    </>
  );
}
