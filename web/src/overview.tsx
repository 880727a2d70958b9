// The first page: is all well, what is not and why, what runs where, and the services.

import { useEffect, useRef, useState } from "preact/hooks";
import { ago, count, counted, shortImage } from "./format";
import { HostMap } from "./map";
import { type Cluster, type Port, type Problem, type Service, byName } from "./model";
import { Dot, type PageProps, Section, Swatch, hostLink, serviceLink, still } from "./parts";
import { Story } from "./events";

const ROWS = 30;
const FIRST_PROBLEMS = 5;

export function Overview({ cluster, now, query }: PageProps & { query: string }) {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  const fits = (...texts: string[]) => words.every((word) => texts.some((text) => text.toLowerCase().includes(word)));
  const services = Object.values(cluster.services)
    .filter((service) =>
      fits(service.name, shortImage(service.image), ...service.ports.map((port) => `:${port.published}`)),
    )
    .sort(byName);
  const found = words.length ? new Set(services.map((service) => service.id)) : undefined;
  const hosts = Object.values(cluster.nodes)
    .filter((host) => {
      const runsOne = found && cluster.ofNode.get(host.id)?.some((task) => found.has(task.service));
      return runsOne || fits(host.name, host.address);
    })
    .sort(byName);

  return (
    <div class="overview">
      <Summary cluster={cluster} />
      <HostMap cluster={cluster} hosts={hosts} now={now} found={found} />
      <ServiceList cluster={cluster} services={services} now={now} query={query} />
      <Section class="latest" title="Latest events" note={<a href="#/events">All events</a>}>
        <Story events={cluster.events.slice(0, 12)} cluster={cluster} now={now} />
      </Section>
    </div>
  );
}

function Summary({ cluster: { summary, services, nodes, tasks } }: { cluster: Cluster }) {
  const [all, setAll] = useState(false);
  const shown = all ? summary.problems : summary.problems.slice(0, FIRST_PROBLEMS);
  const size = (table: object, one: string) => counted(Object.keys(table).length, one);
  const versions = [...new Set(Object.values(nodes).map((host) => host.version || "without a version"))].sort();
  return (
    <div class="summary">
      <h1 class="state" aria-live="polite">
        <Dot level={summary.state} />
        {summary.text}
      </h1>
      <p class="hint">
        {size(nodes, "host")}, {size(services, "service")}, {size(tasks, "task")}
        {!!summary.level && ` · agent ${versions.join(" and ")}, feature level ${summary.level}`}
      </p>
      {shown.length > 0 && (
        <ul class="problems">
          {shown.map((problem) => (
            <li key={problem.kind + problem.id} class={problem.severity}>
              <Dot level={problem.severity} />
              <ProblemText problem={problem} />
            </li>
          ))}
        </ul>
      )}
      {summary.problems.length > FIRST_PROBLEMS && (
        <button class="quiet" onClick={() => setAll(!all)}>
          {all ? "Show fewer" : `Show ${summary.problems.length - FIRST_PROBLEMS} more`}
        </button>
      )}
    </div>
  );
}

const ProblemText = ({ problem }: { problem: Problem }) => (
  <div>
    <p>
      {problem.kind === "cluster" ? (
        <strong>{problem.name}</strong>
      ) : (
        <a href={problem.kind === "service" ? serviceLink(problem.name) : hostLink(problem.name)}>{problem.name}</a>
      )}
      : {problem.text}
    </p>
    {problem.reason && <p class="reason">{problem.reason}</p>}
  </div>
);

function ServiceList(props: { cluster: Cluster; services: Service[]; now: number; query: string }) {
  const { cluster, services, now, query } = props;
  // Of a thousand rows, those are made that one can see soon. The end of the list asks for more when it comes near.
  const [rows, setRows] = useState(ROWS);
  const end = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const watch = new IntersectionObserver(([entry]) => entry?.isIntersecting && setRows(rows + ROWS), {
      rootMargin: "1000px",
    });
    if (rows < services.length) watch.observe(end.current!);
    return () => watch.disconnect();
  }, [rows, services.length]);
  const address = Object.values(cluster.nodes).find((node) => node.name === cluster.host)?.address ?? "";
  return (
    <Section class="services" title="Services" note={count(services.length)}>
      {services.length ? (
        <div role="table" aria-label="Services" aria-rowcount={services.length}>
          <div role="row" class="row head">
            <span role="columnheader">Name</span>
            <span role="columnheader">Tasks</span>
            <span role="columnheader">Image</span>
            <span role="columnheader">Ports</span>
            <span role="columnheader">Deployed</span>
          </div>
          {services.slice(0, rows).map((service) => (
            <ServiceRow key={service.id} service={service} deployed={ago(service.updated, now)} address={address} />
          ))}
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

const ServiceRow = still(({ service, deployed, address }: { service: Service; deployed: string; address: string }) => (
  <div role="row" class="row">
    <span role="cell" class="name">
      <Swatch name={service.name} />
      <a href={serviceLink(service.name)}>{service.name}</a>
    </span>
    <span role="cell" class="count">
      <Count service={service} />
    </span>
    <span role="cell" class="image" title={service.image}>
      {shortImage(service.image)}
    </span>
    <span role="cell" class="ports">
      <Ports ports={service.ports} address={address} />
    </span>
    <span role="cell" class="time">
      {service.update?.state === "updating" ? "updating now" : deployed}
    </span>
  </div>
));

function Count({ service }: { service: Service }) {
  const { running, wanted, mode } = service;
  if (mode.endsWith("job")) return <>{running ? `${running} running` : "job"}</>;
  const level = running >= wanted ? "ok" : running ? "warning" : "bad";
  return (
    <>
      <Dot level={level} />
      {running}
      <span class="of">/{wanted}</span>
    </>
  );
}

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
