// Values as people read them. Browsers need up to 100 ms to load what Intl and toLocaleString know, and the first screen
// must not wait for that.

const STEPS: [number, string][] = [
  [60, "s"],
  [60, "min"],
  [24, "h"],
  [Infinity, "d"],
];

/** A length of time in one unit: `12 s`, `5 min`, `3 h`, `40 d`. */
export function duration(milliseconds: number): string {
  let value = Math.max(0, Math.floor(milliseconds / 1000));
  for (const [size, unit] of STEPS) {
    if (value < size) return `${value} ${unit}`;
    value = Math.floor(value / size);
  }
  return "";
}

/** How long ago something happened, on the cluster's clock. */
export function ago(time: string, now: number): string {
  const passed = now - Date.parse(time);
  if (Number.isNaN(passed)) return "";
  return passed < 5000 ? "just now" : `${duration(passed)} ago`;
}

/** A time on the user's clock: `2026-01-31 18:05:09`. */
export function local(time: string): string {
  const at = new Date(time);
  if (Number.isNaN(at.getTime())) return "";
  return new Date(at.getTime() - at.getTimezoneOffset() * 60_000).toISOString().slice(0, 19).replace("T", " ");
}

function zone(at: Date): string {
  const offset = at.getTimezoneOffset();
  return offset ? `UTC${offset < 0 ? "+" : "-"}${new Date(Math.abs(offset) * 60_000).toISOString().slice(11, 16)}` : "UTC";
}

/** `2026-01-31 18:05:09 UTC+01:00` */
export const zoned = (time: string): string => local(time) && `${local(time)} ${zone(new Date(time))}`;

/** For the heading of a list of `local` times. */
export const localNote = (): string => `Local time, now ${zone(new Date())}`;

/** `12,345` */
export const count = (value: number): string => String(value).replace(/\B(?=(\d{3})+$)/g, ",");

/** `1 task`, `1,200 tasks` */
export const counted = (value: number, one: string, many = `${one}s`): string => `${count(value)} ${value === 1 ? one : many}`;

export function bytes(value: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  while (value >= 1000 && unit < units.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${value >= 10 || unit === 0 ? Math.round(value) : value.toFixed(1)} ${units[unit]}`;
}

export const percent = (value: number): string => `${value >= 10 || value === 0 ? Math.round(value) : value.toFixed(1)} %`;

export const rate = (value: number): string => `${bytes(value)}/s`;

const few = (value: number): string => (value >= 10 || value === 0 ? count(Math.round(value)) : value.toFixed(1));

export const milliseconds = (value: number): string => (value < 1 ? "< 1 ms" : value < 1000 ? `${Math.round(value)} ms` : `${few(value / 1000)} s`);

/** An image without its digest and the name of Docker Hub's library. */
export const shortImage = (image: string): string =>
  image.replace(/@sha256:.*/, "").replace(/^(docker\.io\/)?library\//, "");

/** The class that gives a service its colour. It follows from the name, so it is the same everywhere and always. */
export function hue(name: string): string {
  let hash = 2166136261;
  for (let index = 0; index < name.length; index++) hash = Math.imul(hash ^ name.charCodeAt(index), 16777619);
  return `hue-${(hash >>> 8) % 24}`;
}

/** A word as a shell takes it. */
export const quote = (word: string): string =>
  /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
