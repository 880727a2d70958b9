// Small charts over the last hour.

import { useState } from "preact/hooks";

type Samples = (number | null)[];

interface ChartProps {
  title: string;
  lines: { name?: string; values: Samples }[];
  format: (value: number) => string;
  /** The value at the upper edge. Without it the largest one reaches the edge. */
  top?: number;
  /** Seconds between two samples. */
  step: number;
}

const HEIGHT = 100;
const known = (values: Samples): number[] => values.filter((value) => value !== null);

export function Chart({ title, lines, format, top, step }: ChartProps) {
  const [at, setAt] = useState<number>();
  const length = Math.max(2, ...lines.map((line) => line.values.length));
  const highest = top || Math.max(...lines.flatMap((line) => known(line.values)), 1) * 1.1;
  const point = (event: PointerEvent) => {
    const box = (event.currentTarget as Element).getBoundingClientRect();
    setAt(Math.round(((event.clientX - box.left) / box.width) * (length - 1)));
  };
  const value = ({ values }: { values: Samples }) => {
    const found = at === undefined ? known(values).at(-1) : values[at];
    return found === null || found === undefined ? "–" : format(found);
  };
  const minutes = at === undefined ? 0 : Math.round(((length - 1 - at) * step) / 60);
  return (
    <figure class="chart">
      <figcaption>
        {title}
        <span class="hint">{minutes > 0 && `${minutes} min ago`}</span>
        {lines.map((line, index) => (
          <b key={index} class={`line-${index}`}>
            {line.name} {value(line)}
          </b>
        ))}
      </figcaption>
      <svg viewBox={`0 0 ${length - 1} ${HEIGHT}`} preserveAspectRatio="none" aria-hidden="true" onPointerMove={point} onPointerLeave={() => setAt(undefined)}>
        {lines.map((line, index) => (
          <Curve key={index} values={line.values} highest={highest} class={`line-${index}`} area={lines.length === 1} />
        ))}
        {at !== undefined && <path class="cursor" d={`M${at} 0V${HEIGHT}`} />}
      </svg>
    </figure>
  );
}

/** One line without a frame, for tables. */
export function Spark({ values, top }: { values: Samples; top?: number }) {
  if (values.length < 2) return null;
  return (
    <svg class="spark" viewBox={`0 0 ${values.length - 1} ${HEIGHT}`} preserveAspectRatio="none" aria-hidden="true">
      <Curve values={values} highest={top || Math.max(...known(values), 1) * 1.1} class="line-0" area />
    </svg>
  );
}

function Curve(props: { values: Samples; highest: number; class: string; area: boolean }) {
  // Each run of known values is a curve of its own. Times without samples stay empty, and a lone sample is a dot.
  const runs: string[][] = [[]];
  props.values.forEach((value, index) => {
    if (value === null) runs.push([]);
    else runs.at(-1)!.push(`${index} ${(HEIGHT * (1 - Math.min(value / props.highest, 1))).toFixed(1)}`);
  });
  const drawn = runs.filter((run) => run.length);
  const left = (run: string[]) => run[0]!.split(" ")[0];
  const right = (run: string[]) => run.at(-1)!.split(" ")[0];
  return (
    <g class={props.class}>
      {props.area && <path class="area" d={drawn.map((run) => `M${left(run)} ${HEIGHT}L${run.join("L")}L${right(run)} ${HEIGHT}Z`).join("")} />}
      <path class="curve" d={drawn.map((run) => `M${run.join("L")}h0`).join("")} />
    </g>
  );
}
