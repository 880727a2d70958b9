// The search of the hosts' kept logs. The agent's model/stack/logs.py has the format.

import { request } from "./api";
import { stripColours } from "./logs";
import { local } from "./format";

export const LIMIT = 1000;

/** What the page's address may say about a search. A pattern may be a password, so it is not here. */
export interface Scope {
  stack: string;
  service: string;
  task: string;
}

/** Times are seconds since 1970, or "0". */
export interface Filter {
  grep: string;
  since: string;
  until: string;
  requests: boolean;
}

export interface KeptLine {
  Time: string;
  Service: string;
  Slot: number;
  Task: string;
  Stream: string;
  Text: string;
  Host: string;
}

interface Notice {
  Notice: "sources" | "gap" | "unreachable" | "failed";
  Text?: string;
  Host?: string;
  Services?: string[];
  Unkept?: string[];
}

export interface Found {
  lines: KeptLine[];
  notices: Notice[];
  services: string[];
  unkept: string[];
  /** If lines were left out: the `until` that finds them. */
  older: string;
}

/** The newest lines of all hosts together. One more is requested, which tells whether there are older ones. */
export async function searchLogs({ stack, service, task }: Scope, filter: Filter, signal: AbortSignal): Promise<Found> {
  const limit = String(LIMIT + 1);
  // The task of a one-off command has a service of its own.
  const subject: Record<string, string> = task ? { tasks: task, tail: limit } : { services: service };
  const query = new URLSearchParams({ stack, ...subject, limit, ...filter, requests: filter.requests ? "1" : "0" });
  const { body } = await request(`/api/swarm-agent/v1/logs?${query.toString()}`, { signal });
  const found: Found = { lines: [], notices: [], services: [], unkept: [], older: "" };
  try {
    for await (const entry of readEntries(body!)) {
      if (!("Notice" in entry)) found.lines.push({ ...entry, Text: stripColours(entry.Text) });
      else if (entry.Notice !== "sources") found.notices.push(entry);
      else [found.services, found.unkept] = [entry.Services ?? [], entry.Unkept ?? []];
      if (found.lines.length > LIMIT) found.older = exactSeconds(found.lines.shift()!.Time);
    }
  } catch {
    found.notices.push({ Notice: "failed", Text: "The answer broke off, so the newest lines are missing. Search again." });
  }
  return found;
}

async function* readEntries(body: ReadableStream<Uint8Array>): AsyncGenerator<KeptLine | Notice> {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  let rest = "";
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    const lines = decoder.decode(part.value, { stream: true }).split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop()!;
    for (const line of lines) if (line) yield JSON.parse(line);
  }
  if (rest) yield JSON.parse(rest);
}

const exactSeconds = (time: string): string => `${Date.parse(`${time.slice(0, 19)}Z`) / 1000}${time.slice(19, -1)}`;

const UNITS: Record<string, number> = { s: 1, m: 60, min: 60, h: 3600, d: 86400, w: 604800 };
const AGE = /(\d+(?:\.\d+)?) ?(min|[smhdw]) ?/g;
const TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?))? ?(Z|UTC)?([+-]\d\d:\d\d)?$/;

/** An age or a time as a `Filter` has it. A time without a zone is local. Throws an error for the user. */
export function parseTime(text: string, now: number): string {
  if (!text) return "0";
  const [, day, clock = "00:00", utc, offset] = TIME.exec(text) ?? [];
  let time = NaN;
  // Browsers take February 31 for a day in March.
  if (day && local(`${day}T12:00`).startsWith(day)) time = Date.parse(`${day}T${clock}${offset ?? (utc ? "Z" : "")}`);
  else if (!text.replace(AGE, "")) time = [...text.matchAll(AGE)].reduce((at, [, size, unit]) => at - Number(size) * UNITS[unit!]! * 1000, now);
  if (Number.isNaN(time)) throw new Error(`“${text}” is neither an age such as 10m nor a time such as 2026-01-31 14:00.`);
  return Math.max(1, time / 1000).toFixed(3);
}
