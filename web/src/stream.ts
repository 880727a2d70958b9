// Follows the agent's event stream, and connects again whenever it ends.
//
// The browser's own EventSource hides the comment lines that tell that the connection is alive. A host that loses its
// power closes no connection, so without them the page would show old news as if all were well.

import { Failure, request } from "./api";

const SILENCE = 40_000; // the agent sends something every 15 s
const RETRY = [250, 500, 1000, 2000, 4000];

export interface Listener {
  event(name: string, data: unknown): void;
  /** The connection was lost and is being made again. */
  lost(reason: string): void;
  /** The browser has to sign in. */
  refused(reason: string): void;
}

export async function follow(path: string, listener: Listener, signal: AbortSignal): Promise<void> {
  for (let failures = 0; !signal.aborted; failures++) {
    const attempt = new AbortController();
    const stop = () => attempt.abort();
    signal.addEventListener("abort", stop);
    let watchdog = setTimeout(stop, SILENCE);
    try {
      const response = await request(path, { signal: attempt.signal });
      for await (const [name, data] of events(response.body!, () => {
        clearTimeout(watchdog);
        watchdog = setTimeout(stop, SILENCE);
      })) {
        failures = 0;
        listener.event(name, JSON.parse(data));
      }
      if (!signal.aborted) listener.lost("The connection was closed.");
    } catch (error) {
      if (signal.aborted) return;
      if (error instanceof Failure && error.status === 401) return listener.refused(error.reason);
      listener.lost(error instanceof Failure ? error.message : "The connection was lost.");
    } finally {
      clearTimeout(watchdog);
      signal.removeEventListener("abort", stop);
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY[Math.min(failures, RETRY.length - 1)]));
  }
}

/** The events of a `text/event-stream`. `alive` is called for every piece that arrives. */
async function* events(body: ReadableStream<Uint8Array>, alive: () => void): AsyncGenerator<[string, string]> {
  const reader = body.pipeThrough(new TextDecoderStream() as ReadableWritablePair<string, Uint8Array>).getReader();
  let parts: string[] = []; // a large event comes in many pieces, which are joined once
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    alive();
    parts.push(value);
    if (!value.includes("\n")) continue;
    const blocks = parts.join("").split("\n\n");
    parts = [blocks.pop()!];
    for (const block of blocks) {
      let name = "message";
      let data = "";
      for (const line of block.split("\n")) {
        if (line.startsWith("event:")) name = line.slice(6).trim();
        else if (line.startsWith("data:")) data += line.slice(5).trimStart();
      }
      if (data) yield [name, data];
    }
  }
}
