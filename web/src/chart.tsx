// Charts over time, drawn by uPlot, and small lines for tables.

import { useEffect, useRef, useState } from "preact/hooks";
import Plot from "uplot";
import "uplot/dist/uPlot.min.css";
import type { Samples } from "./detail";
import { duration, local } from "./format";

export interface Mark {
  Time: string;
  Kind: string;
  Text: string;
}

export const levelOfMark = (mark: Mark): string => (mark.Kind === "deployment" ? "ok" : "bad");

interface ChartProps {
  title: string;
  lines: { name: string; values: Samples }[];
  format: (value: number) => string;
  /** The value at the upper edge. Without it the largest one reaches the edge. */
  top?: number;
  /** When the first step begins, and how long each is, in seconds. */
  start: number;
  step: number;
  marks: Mark[];
}

const HEIGHT = 100;
const known = (values: Samples): number[] => values.filter((value) => value !== null);
const secondsOf = (mark: Mark): number => Date.parse(mark.Time) / 1000;

export function Chart(props: ChartProps) {
  const { title, lines, format, start, step, marks } = props;
  const [at, setAt] = useState<number | null>(null);
  const box = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const element = box.current!;
    const plot = draw(element, props, setAt);
    const watch = new ResizeObserver(() => plot.setSize({ width: element.clientWidth, height: plot.height }));
    watch.observe(element);
    return () => {
      watch.disconnect();
      plot.destroy();
    };
  }, [start, step, marks, ...lines.map((line) => line.values)]);
  const value = ({ values }: { values: Samples }) => {
    // The newest step may have no sample yet. An older one is not the present.
    const found = at === null ? known(values.slice(-2)).at(-1) : values[at];
    return found === null || found === undefined ? "–" : format(found);
  };
  const pointed = at === null ? [] : marks.filter((mark) => Math.abs(secondsOf(mark) - (start + (at + 0.5) * step)) <= 2 * step);
  return (
    <figure class="chart">
      <figcaption>
        {title}
        <span class="hint" />
        {lines.map((line, index) => (
          <b key={index} class={`line-${index}`}>
            {line.name} {value(line)}
          </b>
        ))}
      </figcaption>
      <div ref={box} aria-hidden="true" />
      <p class="hint pointed">
        {at === null ? `Last ${duration(step * 1000)}` : [local(new Date((start + at * step) * 1000).toISOString()).slice(5, 16), ...pointed.map((mark) => mark.Text)].join(" · ")}
      </p>
    </figure>
  );
}

function draw(box: HTMLElement, { lines, format, top, start, step, marks }: ChartProps, point: (at: number | null) => void): Plot {
  const style = getComputedStyle(box);
  const colour = (name: string) => style.getPropertyValue(name);
  const times = lines[0]!.values.map((_, index) => start + (index + 0.5) * step);
  const highest = Math.max(top ?? 0, ...lines.map((line) => Math.max(...known(line.values), 0) * (top ? 1 : 1.1))) || 1;
  const axis = { stroke: colour("--dim"), font: `11px ${style.fontFamily}`, ticks: { show: false }, grid: { stroke: colour("--line"), width: 1 } };
  const drawMarks = (plot: Plot) => {
    const { ctx, bbox } = plot;
    for (const mark of marks) {
      ctx.fillStyle = colour(`--${levelOfMark(mark)}`);
      ctx.fillRect(Math.round(plot.valToPos(secondsOf(mark), "x", true)), bbox.top, Math.ceil(devicePixelRatio), bbox.height);
    }
  };
  const label = (seconds: number, gap: number) => {
    const time = local(new Date(seconds * 1000).toISOString());
    return gap < 86400 && !time.endsWith("00:00:00") ? time.slice(11, 16) : time.slice(5, 10);
  };
  // Small values round to equal labels. The middle one gives way first.
  const levels = [0, highest, highest / 2].filter((value, at, all) => all.map(format).indexOf(format(value)) === at).sort((a, b) => a - b);
  const options: Plot.Options = {
    width: box.clientWidth,
    height: 130,
    padding: [8, 14, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    scales: { x: { range: [start, start + times.length * step] }, y: { range: [0, highest] } },
    axes: [
      { ...axis, size: 22, gap: 4, values: (_, splits, __, ___, gap) => splits.map((seconds) => label(seconds, gap)) },
      { ...axis, size: 66, splits: levels, values: (_, splits) => splits.map(format) },
    ],
    series: [
      {},
      ...lines.map(({ values }, index) => {
        const stroke = colour(index ? "--idle" : "--accent");
        // A line needs two samples, so one between two gaps is a dot.
        const lone = values.flatMap((value, at) => (value !== null && values[at - 1] == null && values[at + 1] == null ? [at] : []));
        return { stroke, width: 1.5, fill: index ? undefined : `${stroke}20`, points: { show: false, filter: () => lone, size: 4, fill: stroke } };
      }),
    ],
    hooks: { draw: [drawMarks], setCursor: [(plot) => point(plot.cursor.idx ?? null)] },
  };
  return new Plot(options, [times, ...lines.map((line) => line.values)], box);
}

/** One line without a frame, for tables. Times without samples stay empty. */
export function Spark({ values }: { values: Samples }) {
  if (values.length < 2) return null;
  const highest = Math.max(...known(values), 1) * 1.1;
  const runs: [number, string][][] = [[]];
  values.forEach((value, index) => {
    if (value === null) runs.push([]);
    else runs.at(-1)!.push([index, (HEIGHT * (1 - value / highest)).toFixed(1)]);
  });
  const drawn = runs.filter((run) => run.length);
  return (
    <svg class="spark" viewBox={`0 0 ${values.length - 1} ${HEIGHT}`} preserveAspectRatio="none" aria-hidden="true">
      <path class="area" d={drawn.map((run) => `M${run[0]![0]} ${HEIGHT}L${run.join("L")}L${run.at(-1)![0]} ${HEIGHT}Z`).join("")} />
      <path class="curve" d={drawn.map((run) => `M${run.join("L")}h0`).join("")} />
    </svg>
  );
}
