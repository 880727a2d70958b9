// More about one service or host than the stream tells. It is read again when the stream tells that something changed.

import { useEffect, useRef, useState } from "preact/hooks";
import { get } from "./api";
import type { Task } from "./model";

export interface ServiceDetail {
  slots: { slot: number; node: string; tasks: (Task & { cause: string })[] }[];
  update: { state: string; message: string; done: number; total: number; waits_for: string; started: string } | null;
  can_roll_back: boolean;
  reach: string[];
  compose: string;
  why: string[];
  data_warnings: string[];
  /** The lists begin with the newest. */
  timeline: TimelineEntry[];
  runs: Run[];
  next_run: string;
}

export interface TimelineEntry {
  time: string;
  kind: string;
  text: string;
  remedy: string;
  failed: boolean;
  log_tasks: string[];
}

/** A run, or the last of `count` runs with one result. A missed run has no number. */
export interface Run {
  number: number | null;
  result: "running" | "retrying" | "succeeded" | "failed" | "interrupted" | "missed";
  started_at: string;
  seconds: number;
  text: string;
  remedy: string;
  task_id: string;
  host: string;
  count: number;
  first_time: string;
}

export type Samples = (number | null)[];

export interface HostDetail {
  certificate_expires: string;
  hears: { node: string; state: string; heard: number }[];
  labels: Record<string, string>;
  data_warnings: string[];
  samples: { tasks: Record<string, { cpu: Samples; memory: Samples }> } | null;
}

const PAUSE = 500; // between two requests, in milliseconds

/** The object at `path`, read again at the latest `every` milliseconds after the last time, and when `cause` changes. */
export function useDetail<T>(path: string, every: number, cause: unknown[]): T | undefined {
  const [value, setValue] = useState<T>();
  const last = useRef(0);
  const [round, setRound] = useState(0);
  useEffect(() => {
    const stop = new AbortController();
    const read = async () => {
      last.current = Date.now();
      try {
        setValue(await get<T>(path, stop.signal));
      } catch {
        // The frame tells when the connection is lost. The last answer stays until then.
      }
      if (!stop.signal.aborted) timer = setTimeout(() => setRound(round + 1), every);
    };
    let timer = setTimeout(() => void read(), Math.max(0, last.current + PAUSE - Date.now()));
    return () => {
      clearTimeout(timer);
      stop.abort();
    };
  }, [path, round, ...cause]);
  return value;
}
