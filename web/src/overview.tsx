// The first page: is all well, what is not and why, what runs where, and the services.

import { useMemo, useState } from "preact/hooks";
import { Button } from "./button";
import { ago, bytes, count, counted, percent, shortImage } from "./format";
import { useKept } from "./kept";
import { LossLine } from "./losses";
import { HostMap } from "./map";
import { type Cluster, type Host, type Port, type Problem, type Route, type Service, byName, concerns, fitting, runs, shortName } from "./model";
import { Outdated } from "./outdated";
import { Advice, Count, Dot, type PageProps, Section, Swatch, hostLink, listLink, serviceLink, still, useRows } from "./parts";
import { RouteLink } from "./routes";
import { StackRow, byStack } from "./stacks";
import { Story } from "./events";
import { Name, Text } from "./text";
import { AdviceList, type UsageRow, byRowName, usePresent } from "./usage";

const FIRST_PROBLEMS = 5;

export function Overview({ cluster, now, act, query }: PageProps & { query: string }) {
  const fits = fitting(query);
  const present = usePresent(cluster);
  const routes = useMemo(() => byService(Object.values(cluster.routes)), [cluster.routes]);
  const services = Object.values(cluster.services)
    .filter((service) =>
      fits(
        service.name,
        service.stack,
        shortImage(service.image),
        ...service.ports.map((port) => `:${port.published}`),
        ...(routes.get(service.id) ?? []).map((route) => route.name),
      ),
    )
    .sort(byName);
  const found = query.trim() ? new Set(services.map((service) => service.id)) : undefined;
  const hosts = Object.values(cluster.nodes)
    .filter((host) => {
      const runsOne = found && cluster.ofNode.get(host.id)?.some((task) => found.has(task.service));
      return runsOne || fits(host.name, host.address);
    })
    .sort(byName);

  return (
    <div class="overview">
      <Summary cluster={cluster} />
      <HostMap cluster={cluster} hosts={hosts} now={now} found={found} use={byRowName(present?.Hosts)} />
      <ServiceList cluster={cluster} services={services} routes={routes} now={now} act={act} query={query} use={byRowName(present?.Services)} />
      <Outdated cluster={cluster} now={now} />
      <Section class="latest" title="Latest events" note={<a href="#/events">All events</a>}>
        <Story events={cluster.events.slice(0, 12)} cluster={cluster} now={now} />
      </Section>
    </div>
  );
}

function byService(routes: Route[]): Map<string, Route[]> {
  const groups = new Map<string, Route[]>();
  for (const route of routes) groups.set(route.service, [...(groups.get(route.service) ?? []), route]);
  return groups;
}

function Summary({ cluster }: { cluster: Cluster }) {
  const { summary, services, nodes, tasks } = cluster;
  const [all, setAll] = useState(false);
  const shown = all ? summary.problems : summary.problems.slice(0, FIRST_PROBLEMS);
  const size = (table: object, one: string) => counted(Object.keys(table).length, one);
  const versions = [...new Set(Object.values(nodes).map((host) => host.version || "without a version"))].sort();
  const running = useMemo(() => Object.values(tasks).filter(runs).length, [tasks]);
  const toReboot = Object.values(nodes).filter((host) => host.reboot).length;
  return (
    <div class="summary">
      <h1 class="state" aria-live="polite">
        <Dot level={summary.state} />
        <span>
          <Text of={summary.text} />
        </span>
      </h1>
      <p class="hint">
        {size(nodes, "host")}, {size(services, "service")}, {counted(running, "running task")}
        {!!summary.level && ` · agent ${versions.join(" and ")}, feature level ${summary.level}`}
      </p>
      {toReboot > 0 && (
        <p class="hint">
          {counted(toReboot, "host needs", "hosts need")} a reboot: <code>swarm host reboot --all --if-needed</code>
        </p>
      )}
      <LossLine cluster={cluster} />
      {shown.length > 0 && (
        <ul class="problems">
          {shown.map((problem) => (
            <li key={problem.kind + problem.id + problem.name} class={problem.severity}>
              <Dot level={problem.severity} />
              <ProblemText problem={problem} hosts={Object.values(nodes).filter((host) => concerns(problem, host))} />
            </li>
          ))}
        </ul>
      )}
      <AdviceList cluster={cluster} />
      {summary.problems.length > FIRST_PROBLEMS && (
        <Button class="quiet" onClick={() => setAll(!all)}>
          {all ? "Show fewer" : `Show ${summary.problems.length - FIRST_PROBLEMS} more`}
        </Button>
      )}
    </div>
  );
}

const LINKS: Record<string, (name: string) => string> = {
  service: serviceLink,
  data: serviceLink,
  volume: (name) => listLink("volumes", name),
  backup: (name) => listLink("volumes", name),
  proof: (name) => listLink("volumes", name),
  route: (name) => listLink("routes", name),
};

/** `hosts`: those that the problem concerns. A text that names one needs no heading. */
function ProblemText({ problem, hosts }: { problem: Problem; hosts: Host[] }) {
  const link = hosts.length ? hostLink : LINKS[problem.kind];
  const isHost = (word: string) => hosts.some((host) => host.name === word);
  const name = <Name of={problem.name} />;
  const words = problem.text.split(/( )/);
  return (
    <div>
      {words.some(isHost) && problem.kind !== "node" ? (
        <p>{words.map((word) => (isHost(word) ? <a href={hostLink(word)}>{word}</a> : word))}</p>
      ) : (
        <p>
          {link ? <a href={link(problem.name)}>{name}</a> : <strong>{name}</strong>}: <Text of={problem.text} />
        </p>
      )}
      {problem.reason && (
        <p class="reason">
          <Advice text={problem.reason} />
        </p>
      )}
    </div>
  );
}

interface ListProps extends PageProps {
  services: Service[];
  routes: Map<string, Route[]>;
  query: string;
  use: Map<string, UsageRow>;
}

function ServiceList({ cluster, services, routes, now, act, query, use }: ListProps) {
  const [byMemory, setByMemory] = useKept("sort", false);
  const memory = (service: Service) => use.get(service.name)?.Used ?? -1;
  const stacks = byStack(services, Object.values(cluster.deployments), cluster.previews, fitting(query));
  const grouped = stacks.some((stack) => stack.name) ? stacks.flatMap((stack) => [stack, ...stack.services]) : services;
  const rows = byMemory ? services.toSorted((a, b) => memory(b) - memory(a)) : grouped;
  const [shown, end] = useRows(rows);
  const address = Object.values(cluster.nodes).find((node) => node.name === cluster.host)?.address ?? "";
  return (
    <Section class="services" title="Services" note={count(services.length)}>
      {rows.length ? (
        <div role="table" aria-label="Services" aria-rowcount={rows.length}>
          <div role="row" class="row head">
            <span role="columnheader">Name</span>
            <span role="columnheader">Tasks</span>
            <span role="columnheader" class="figure" aria-sort={byMemory ? "descending" : "none"}>
              <Button class="quiet" title="Sort by memory" onClick={() => setByMemory(!byMemory)}>
                Memory{byMemory && " ↓"}
              </Button>
            </span>
            <span role="columnheader" class="figure">CPU</span>
            <span role="columnheader">Image</span>
            <span role="columnheader">{routes.size ? "Names and ports" : "Ports"}</span>
            <span role="columnheader">Changed</span>
          </div>
          {shown.map((row) =>
            "id" in row ? (
              <ServiceRow key={row.id} service={row} name={byMemory ? row.name : shortName(row)} use={use.get(row.name)} routes={routes.get(row.id)} deployed={ago(row.updated, now)} address={address} />
            ) : (
              <StackRow key={`stack ${row.name}`} stack={row} cluster={cluster} now={now} act={act} />
            ),
          )}
          <div ref={end} />
        </div>
      ) : query ? (
        <p class="empty">No service fits “{query}”.</p>
      ) : (
        <p class="empty">
          No services yet. Create the first one: <code>docker service create --name web --publish 8080:80 nginx</code>
        </p>
      )}
    </Section>
  );
}

interface RowProps {
  service: Service;
  name: string;
  use: UsageRow | undefined;
  routes: Route[] | undefined;
  deployed: string;
  address: string;
}

const ServiceRow = still(({ service, name, use, routes, deployed, address }: RowProps) => (
  <div role="row" class="row">
    <span role="cell" class="name">
      <Swatch name={service.name} />
      <a href={serviceLink(service.name)} title={service.name}>
        <Name of={name} />
      </a>
    </span>
    <span role="cell" class="count">
      <Count service={service} />
    </span>
    <span role="cell" class="figure" data-label="Memory" title={use?.Limit ? `The limit of one task is ${bytes(use.Limit)}` : undefined}>
      {use?.Used != null && bytes(use.Used)}
    </span>
    <span role="cell" class="figure" data-label="CPU">
      {use?.CPU != null && percent(use.CPU)}
    </span>
    <span role="cell" class="image" title={service.image}>
      <Name of={shortImage(service.image)} />
    </span>
    <span role="cell" class="ports">
      {routes?.map((route) => <RouteLink key={route.id} route={route} />)}
      <Ports ports={service.ports} address={address} />
    </span>
    <span role="cell" class="time">
      {service.update?.state === "updating" ? "updating now" : deployed}
    </span>
  </div>
));

export const Ports = ({ ports, address }: { ports: Port[]; address: string }) => (
  <>
    {ports.map(({ published, protocol }) =>
      protocol === "tcp" && address ? (
        <a key={published} href={`http://${address.includes(":") ? `[${address}]` : address}:${published}/`} target="_blank" rel="noreferrer">
          {published}
        </a>
      ) : (
        <span key={`${published}/${protocol}`}>
          {published}/{protocol}
        </span>
      ),
    )}
  </>
);
