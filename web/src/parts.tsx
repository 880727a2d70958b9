// Small parts that several pages share.

import { Component, type ComponentChildren, type VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { Button } from "./button";
import { hue } from "./format";
import { type Cluster, type Problem, type Service, describeWork } from "./model";
import { Text } from "./text";

export interface Action {
  title: string;
  /** What it does, and what cannot be undone. */
  text: string;
  warnings?: string[];
  /** The lines of its plan. */
  plan?: string[];
  /** Why it is not offered. */
  refusal?: string;
  /** Asks what it would do now. The answer replaces these fields, and the dialog offers the action only then. */
  predict?: () => Promise<Partial<Action>>;
  button: string;
  field?: { label: string; value: string; numeric?: boolean };
  command(value: string): string;
  run(value: string): Promise<unknown>;
}

/** What every page gets. `act` opens the dialog of an action; it is missing for those who may only look. */
export interface PageProps {
  cluster: Cluster;
  now: number;
  act: ((action: Action) => void) | undefined;
}

/** A component that is drawn again only when a property changes. */
export function still<P extends object>(draw: (props: P) => VNode): new () => Component<P> {
  return class extends Component<P> {
    shouldComponentUpdate(next: P): boolean {
      return Object.keys({ ...next, ...this.props }).some((key) => next[key as keyof P] !== this.props[key as keyof P]);
    }
    render(): VNode {
      return draw(this.props as P);
    }
  };
}

export const serviceLink = (name: string): string => `#/services/${encodeURIComponent(name)}`;
export const hostLink = (name: string): string => `#/hosts/${encodeURIComponent(name)}`;
export const backupsLink = (stack: string): string => `#/backups/${encodeURIComponent(stack)}`;
export const listLink = (page: string, query: string): string => `#/${page}${query && `?${new URLSearchParams({ q: query }).toString()}`}`;

export function logsLink(stack: string, service = "", task = ""): string {
  const query = new URLSearchParams(Object.entries({ service, task }).filter(([, value]) => value)).toString();
  return `#/logs/${encodeURIComponent(stack)}${query && `?${query}`}`;
}

const ROWS = 30;

/** Of a thousand rows, those that one can see soon. The element that ends the list asks for more when it comes near. */
export function useRows<T>(all: T[]) {
  const [rows, setRows] = useState(ROWS);
  const end = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const watch = new IntersectionObserver(([entry]) => entry?.isIntersecting && setRows(rows + ROWS), {
      rootMargin: "1000px",
    });
    if (rows < all.length) watch.observe(end.current!);
    return () => watch.disconnect();
  }, [rows, all.length]);
  return [all.slice(0, rows), end] as const;
}

/** The square in a service's colour. */
export const Swatch = ({ name }: { name: string }) => <i class={`swatch ${hue(name)}`} aria-hidden="true" />;

export const Dot = ({ level }: { level: string }) => <i class={`dot ${level}`} aria-hidden="true" />;

/** How many tasks of a service run. */
export function Count({ service }: { service: Service }) {
  const { running, wanted } = service;
  const work = describeWork(service);
  if (work) return <>{work}</>;
  const level = running >= wanted ? "ok" : running ? "warning" : "bad";
  return (
    <>
      <Dot level={level} />
      {running}
      <span class="of">/{wanted}</span>
    </>
  );
}

/** What is wrong with the service or host of a page, and why. */
export const Trouble = ({ problem }: { problem: Problem | undefined }) =>
  problem ? (
    <span class="reason">
      <Advice text={[problem.text, problem.reason].filter(Boolean).join(": ")} />
    </span>
  ) : null;

/** A text whose commands stand between backticks. */
export function Advice({ text }: { text: string }) {
  return <>{text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? <code key={index}><Text of={part} /></code> : <Text of={part} />))}</>;
}

export const Remark = ({ children }: { children: ComponentChildren }) => (
  <p class="remark">
    <Dot level="warning" />
    <span>{typeof children === "string" ? <Text of={children} /> : children}</span>
  </p>
);

export function Section(props: { title: string; note?: ComponentChildren; children: ComponentChildren; class?: string }) {
  return (
    <section class={props.class}>
      <header>
        <h2>{props.title}</h2>
        {props.note && <div class="note">{props.note}</div>}
      </header>
      {props.children}
    </section>
  );
}

export const Facts = ({ of }: { of: [string, ComponentChildren][] }) => (
  <dl class="facts">
    {of.map(
      ([name, value]) =>
        value !== "" &&
        value !== undefined && (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{typeof value === "string" ? <Text of={value} /> : value}</dd>
          </div>
        ),
    )}
  </dl>
);

export function CopyButton({ text }: { text: string }) {
  const [copied, setCopied] = useState(false);
  useEffect(() => {
    if (!copied) return;
    const timer = setTimeout(() => setCopied(false), 1500);
    return () => clearTimeout(timer);
  }, [copied]);
  // Browsers offer the clipboard on 127.0.0.1 and with TLS.
  if (!navigator.clipboard) return null;
  return (
    <Button class="quiet" onClick={() => void navigator.clipboard.writeText(text).then(() => setCopied(true))}>
      {copied ? "Copied" : "Copy"}
    </Button>
  );
}
