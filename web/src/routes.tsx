// Routes: each name with its tasks and certificate, why it does not work, and the requests of a service.

import { count, duration, zoned } from "./format";
import { type Cluster, type Route, type Service, byName, fitting } from "./model";
import { Count, Dot, type PageProps, Section, serviceLink, useRows } from "./parts";
import { Name, Text } from "./text";

export function Routes({ cluster, now, query }: PageProps & { query: string }) {
  const fits = fitting(query);
  const routes = Object.values(cluster.routes).filter((route) => fits(route.name, cluster.services[route.service]?.name ?? ""));
  return (
    <>
      <h1>Routes</h1>
      <section>
        {routes.length ? (
          <RouteTable routes={routes} cluster={cluster} now={now} />
        ) : query ? (
          <p class="empty">No route fits “{query}”.</p>
        ) : (
          <p class="empty">
            No routes yet. The label <code>swarm.http.host=shop.example.com</code> serves a service at that name.
          </p>
        )}
      </section>
    </>
  );
}

/** The names and the requests on the page of a service. */
export function OwnRoutes({ service, cluster, now }: Omit<TableProps, "routes"> & { service: Service }) {
  const routes = Object.values(cluster.routes).filter((route) => route.service === service.id);
  if (!routes.length) return null;
  return (
    <Section title="Routes" note={count(routes.length)}>
      <RouteTable routes={routes} cluster={cluster} now={now} />
    </Section>
  );
}

interface TableProps {
  routes: Route[];
  cluster: Cluster;
  now: number;
}

function RouteTable({ routes, cluster, now }: TableProps) {
  const [shown, end] = useRows(routes.toSorted(byName));
  return (
    <div role="table" class="listing routes" aria-label="Routes" aria-rowcount={routes.length}>
      <div role="row" class="row head">
        <span role="columnheader">Name</span>
        <span role="columnheader">Service</span>
        <span role="columnheader">Tasks</span>
        <span role="columnheader">Certificate</span>
      </div>
      {shown.map((route) => (
        <Row key={route.id} route={route} service={cluster.services[route.service]} now={now} />
      ))}
      <div ref={end} />
    </div>
  );
}

const Row = ({ route, service, now }: { route: Route; service: Service | undefined; now: number }) => (
  <div role="row" class="row">
    <span role="cell" class="name">
      <Dot level={route.state} />
      <RouteLink route={route} />
    </span>
    <span role="cell" data-label="Service">
      {service && <a href={serviceLink(service.name)}><Name of={service.name} /></a>}
    </span>
    <span role="cell" data-label="Tasks">
      <span>{service && <Count service={service} />}</span>
    </span>
    <span role="cell" data-label="Certificate">
      <Certificate route={route} now={now} />
    </span>
    {route.reason && (
      <p role="cell" class="below reason">
        <Text of={route.reason} />
      </p>
    )}
  </div>
);

/** A wildcard has no address that a browser could open. */
export const RouteLink = ({ route: { name, url } }: { route: Route }) =>
  url ? (
    <a href={url} target="_blank" rel="noreferrer">
      <Name of={name} />
    </a>
  ) : (
    <Name of={name} />
  );

function Certificate({ route: { issuer, expires }, now }: { route: Route; now: number }) {
  if (!expires) return <span class="of">none</span>;
  const left = Date.parse(expires) - now;
  return (
    <span title={`Valid until ${zoned(expires)}`}>
      {left > 0 ? `${duration(left)} left` : "expired"} <span class="of">· {issuer}</span>
    </span>
  );
}
