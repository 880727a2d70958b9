// A window with a shell in a task. The terminal in it is a page of its own: terminal.ts.

import { useEffect, useRef } from "preact/hooks";
import { Button } from "./button";
import { Name } from "./text";

export function ShellDialog({ task, name, close }: { task: string; name: string; close: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => dialog.current!.showModal(), []);
  return (
    <dialog class="shell" ref={dialog} onClose={close} aria-labelledby="shell">
      <header>
        <h2 id="shell">Shell in <Name of={name} /></h2>
        <Button onClick={() => dialog.current!.close()}>Close</Button>
      </header>
      <iframe src={`terminal.html#${task}`} title="Terminal" />
    </dialog>
  );
}
