// Names and texts from the cluster: where their lines may break, and which parts wait for a click.

import { useState } from "preact/hooks";
import { Button } from "./button";

const withBreaks = (name: string) => name.split(/(?<=[_./:@=])(?=[a-z])/i).map((part, at) => (at ? [<wbr />, part] : part));

/** A name stays on one line if it can, and else breaks between its words. A word that fits no line is cut off. */
export const Name = ({ of }: { of: string }) => (
  <bdi class="whole cut" title={of}>
    {withBreaks(of)}
  </bdi>
);

const withNames = (text: string) =>
  text.split(/(\s+)/).map((word) => (/\w[-_./]\w/.test(word) ? <bdi class="whole">{withBreaks(word)}</bdi> : word));

// The first of each pair of groups leads up to a password. The bounds keep a long line from taking quadratic time.
const IN_URL = /(:\/\/[^\s:/]{0,200}:)([^\s/]{1,500})(?=@)/;
const ASSIGNED =
  /((?:password|passwd|passphrase|_pass|_pwd|secret|token|(?:api|access|secret)[_-]?key)(?:=|["']: ?)|--(?:password|requirepass) |Bearer )("[^"]{1,500}"|'[^']{1,500}'|\S+)/;
const PASSWORD = new RegExp(`${IN_URL.source}|${ASSIGNED.source}`, "gi");

/** For places that cannot have a button. */
export const withoutPasswords = (text: string): string => text.replace(PASSWORD, "$1$3••••");

/** A text that hides what looks like a password. `verbatim`: a program's output, in which no names are sought. */
export function Text({ of, verbatim }: { of: string; verbatim?: boolean }) {
  const draw = verbatim ? String : withNames;
  const parts = [];
  let at = 0;
  for (const match of of.matchAll(PASSWORD)) {
    const password = match[2] ?? match[4]!;
    const end = match.index + match[0].length;
    parts.push(draw(of.slice(at, end - password.length)), <Password key={`${end} ${password}`} text={password} />);
    at = end;
  }
  return <>{[...parts, draw(of.slice(at))]}</>;
}

function Password({ text }: { text: string }) {
  const [shown, setShown] = useState(false);
  if (shown) return <>{text}</>;
  const show = (event: Event) => {
    event.preventDefault(); // it may be part of a link
    setShown(true);
  };
  return (
    <Button class="password" aria-label="Show the password" title="Show the password" onClick={show}>
      ••••
    </Button>
  );
}
