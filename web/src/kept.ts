// State that Back and Forward restore. It stays in memory, because a search may be for a password, and browsers write
// their history to disk. An entry of the history has only a random key.

import { useState } from "preact/hooks";

const kept = new Map<string, unknown>();
let entry = "";

/** Call it whenever the address has changed. */
export function enterHistoryEntry(): void {
  if (!history.state) history.replaceState(String(Math.random()), "");
  entry = history.state;
}

/** Like `useState`, but it begins with the value that `name` last had at this entry of the history. */
export function useKept<T>(name: string, initial: T) {
  const key = `${entry} ${name}`;
  const state = useState((kept.get(key) as T | undefined) ?? initial);
  kept.set(key, state[0]);
  return state;
}
