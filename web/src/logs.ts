// Reads the merged logs of a service: Docker's frames of eight bytes and a payload, as `docker service logs` gets them.

import { request } from "./api";

export interface Line {
  key: number;
  time: string;
  task: string;
  error: boolean;
  text: string;
}

export const stripColours = (text: string) => text.replace(/\x1b\[[0-9;]*m/g, "");

let keys = 0;

const RETRY = 2000; // milliseconds

/** Call `add` with the last lines and then with new ones, and `failed` when there are none for now. */
export async function followLogs(
  service: string,
  add: (lines: Line[]) => void,
  failed: (reason: string) => void,
  signal: AbortSignal,
): Promise<void> {
  let newest = "";
  while (!signal.aborted) {
    try {
      const range = newest ? `since=${after(newest)}` : "tail=200";
      const options = `stdout=1&stderr=1&timestamps=1&details=1&follow=1&${range}`;
      const { body } = await request(`/api/services/${service}/logs?${options}`, { signal });
      for await (const lines of read(body!)) {
        for (const line of lines) {
          line.time ||= newest; // an error from the agent has no time
          if (line.time > newest) newest = line.time;
        }
        add(lines);
      }
    } catch (error) {
      if (signal.aborted) return;
      failed((error as Error).message);
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY));
  }
}

/** The last `limit` lines of both lists, sorted by time. Lines of different tasks arrive in any order. */
export function merged(old: Line[], more: Line[], limit: number): Line[] {
  return [...old, ...more].sort((a, b) => Number(a.time > b.time) - Number(a.time < b.time)).slice(-limit);
}

/** The moment after a time, as Docker takes it: seconds and nanoseconds. */
function after(time: string): string {
  const nanoseconds = Number((/\.(\d+)/.exec(time)?.[1] ?? "").padEnd(9, "0")) + 1;
  return `${Math.floor(Date.parse(time) / 1000)}.${String(nanoseconds).padStart(9, "0")}`;
}

async function* read(body: ReadableStream<Uint8Array>): AsyncGenerator<Line[]> {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  let rest = new Uint8Array();
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const data = new Uint8Array(rest.length + value.length);
    data.set(rest);
    data.set(value, rest.length);
    const view = new DataView(data.buffer);
    const lines: Line[] = [];
    let at = 0;
    while (at + 8 <= data.length) {
      const end = at + 8 + view.getUint32(at + 4);
      if (end > data.length) break;
      lines.push(parse(decoder.decode(data.subarray(at + 8, end)), data[at] === 2));
      at = end;
    }
    rest = data.slice(at);
    if (lines.length) yield lines;
  }
}

/** `TIME KEY=VALUE,KEY=VALUE TEXT` */
function parse(line: string, error: boolean): Line {
  const [, time = "", details = "", text = line] = /^(\d\S+) (\S*) ?([^]*)$/.exec(line.trimEnd()) ?? [];
  const task = /com\.docker\.swarm\.task\.id=([^,]+)/.exec(details)?.[1] ?? "";
  return { key: ++keys, time, task, error, text: stripColours(text) };
}
