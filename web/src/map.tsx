// The hosts as columns, with their tasks as blocks in the colours of the services.
//
// A few tasks are links with names. Thousands are small squares, which only a mouse can use; with the keyboard one
// reaches the same tasks through their hosts and services.

import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { bytes, count, counted, duration, hue, percent } from "./format";
import { type Cluster, type Host, type Service, type Task, byName, isWanted, levelOf, look, shortName, taskName } from "./model";
import { Dot, Section, hostLink, serviceLink, still } from "./parts";
import { withoutPasswords } from "./text";
import type { UsageRow } from "./usage";

const NAMED_TASKS = 60;
const NAMED_HOSTS = 9;

interface MapProps {
  cluster: Cluster;
  hosts: Host[];
  now: number;
  /** The services that a search found. */
  found: Set<string> | undefined;
  /** By the hosts' names. */
  use: Map<string, UsageRow>;
}

/** The task of each block on the page. */
const taskOf = new WeakMap<Element, Task>();

export function HostMap({ cluster, hosts, now, found, use }: MapProps) {
  const [hovered, setHovered] = useState<Task>();
  const { services } = cluster;
  const { problems } = cluster.summary;
  const named = Object.keys(cluster.tasks).length <= NAMED_TASKS && Object.keys(cluster.nodes).length <= NAMED_HOSTS;
  const shared = { labels: useLabels(cluster), named, found, focus: hovered?.service };
  const homeless = cluster.ofNode.get("")?.filter(isWanted).length;
  // Among very many hosts, those in trouble come first.
  const levels = new Map(hosts.map((host) => [host, levelOf(host, problems)]));
  const ordered = named ? hosts : hosts.toSorted((a, b) => Number(levels.get(b) === "bad") - Number(levels.get(a) === "bad"));

  const under = (event: Event) => taskOf.get((event.target as Element).closest("a, i")!);
  const open = (event: Event) => {
    const service = services[under(event)?.service ?? ""];
    if (service) location.hash = serviceLink(service.name);
  };
  const note = hovered
    ? `${taskName(hovered, services)}, ${withoutPasswords(hovered.end || hovered.error) || `${hovered.state} for ${duration(now - Date.parse(hovered.since))}`}`
    : count(hosts.length);
  return (
    <Section title="Hosts" note={note}>
      <div
        class={`map ${named ? "named" : "dense"}`}
        onPointerOver={(event) => setHovered(under(event))}
        onPointerLeave={() => setHovered(undefined)}
        onClick={open}
      >
        {!!homeless && <Column title="No host yet" level="warning" note="" tasks={cluster.ofNode.get("")!} {...shared} />}
        {ordered.map((host) => (
          <Column
            key={host.id}
            title={host.name}
            link={hostLink(host.name)}
            level={levels.get(host)!}
            note={remark(host, named)}
            use={describeUse(use.get(host.name), named)}
            tasks={cluster.ofNode.get(host.id) ?? NONE}
            {...shared}
          />
        ))}
      </div>
    </Section>
  );
}

const NONE: Task[] = [];

/** What is special about a host. Narrow columns have no room for `manager`. */
function remark(host: Host, named: boolean): string {
  if (host.rebooting) return "rebooting";
  if (host.state !== "ready") return host.state;
  if (host.availability !== "active") return host.availability;
  const role = host.role === "leader" || (named && host.role === "manager") ? host.role : "";
  if (!host.reboot) return role;
  return named ? [role, "needs a reboot"].filter(Boolean).join(", ") : role || "reboot";
}

function describeUse(use: UsageRow | undefined, isWide: boolean): string {
  if (use?.Used == null || !use.Limit) return "";
  const memory = isWide ? `${bytes(use.Used)} of ${bytes(use.Limit)}` : `mem ${percent((100 * use.Used) / use.Limit)}`;
  return use.CPU === null ? memory : `${memory}${isWide ? ", " : "\n"}CPU ${percent(use.CPU)}`;
}

interface ColumnProps {
  title: string;
  link?: string;
  level: string;
  note: string;
  use?: string;
  tasks: Task[];
  labels: Record<string, Label>;
  named: boolean;
  found: Set<string> | undefined;
  /** The service whose tasks stand out. */
  focus: string | undefined;
}

const Column = still(({ title, link, level, note, use, tasks, labels, named, found, focus }: ColumnProps) => {
  const label = (task: Task) => labels[task.service] ?? NAMELESS;
  const style = (task: Task) => {
    const off = (found && !found.has(task.service)) || (focus && focus !== task.service);
    return `${label(task).hue} ${look(task)}${off ? " off" : ""}`;
  };
  const shown = tasks.filter(isWanted).sort((a, b) => label(a).rank - label(b).rank || a.slot - b.slot);
  return (
    <article>
      <h3>
        <Dot level={level} />
        {link ? <a href={link}>{title}</a> : title}
        <span class="role">{note}</span>
      </h3>
      <p class="use">{use}</p>
      {named ? (
        <ul class="tasks">
          {shown.map((task) => (
            <li key={task.id}>
              <a href={serviceLink(label(task).name)} class={`task ${style(task)}`} ref={(link) => void (link && taskOf.set(link, task))}>
                <span>{label(task).short}</span>
                {task.slot > 0 && <small>{task.slot}</small>}
                {label(task).stack && <span class="of-stack">{label(task).stack}</span>}
                {task.state !== "running" && <em>{task.state}</em>}
              </a>
            </li>
          ))}
        </ul>
      ) : (
        <Squares tasks={shown} style={style} />
      )}
    </article>
  );
});

const square = document.createElement("i");

const PER_LINE = 9;
const SIZE = 9; // pixels from one square to the next

/** One square for each task. They are made by hand, which takes a fraction of the time for thousands of them, and after
 * the frame that shows all else. */
function Squares({ tasks, style }: { tasks: Task[]; style: (task: Task) => string }) {
  const box = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const { children } = box.current!;
    tasks.forEach((task, index) => {
      const element = children[index] ?? box.current!.appendChild(square.cloneNode() as Element);
      const wanted = style(task);
      if (element.className !== wanted) element.className = wanted;
      taskOf.set(element, task);
    });
    while (children.length > tasks.length) children[tasks.length]!.remove();
  });
  return (
    <>
      <span class="hidden">{counted(tasks.length, "task")}</span>
      <div class="tasks" aria-hidden="true" ref={box} style={{ height: Math.ceil(tasks.length / PER_LINE) * SIZE }} />
    </>
  );
}

/** What the blocks of a service share. `rank`: its place in the order of names. */
interface Label {
  name: string;
  short: string;
  stack: string;
  hue: string;
  rank: number;
}

function labelOf(service: Service, rank: number): Label {
  const { name, stack } = service;
  return { name, short: shortName(service), stack, hue: hue(name), rank };
}

const NAMELESS: Label = { name: "", short: "", stack: "", hue: "", rank: -1 };

/** Labels by the services' ids: the same object until a service comes or goes, so that columns are not drawn in vain. */
function useLabels({ services }: Cluster): Record<string, Label> {
  const all = Object.values(services);
  const key = all.map(({ id, name, stack }) => `${id} ${name} ${stack}`).join(" ");
  return useMemo(() => Object.fromEntries(all.sort(byName).map((service, rank) => [service.id, labelOf(service, rank)])), [key]);
}
