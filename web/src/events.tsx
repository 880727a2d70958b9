// What happened, newest first.

import { ago, zoned } from "./format";
import type { Cluster, Happening } from "./model";
import { type PageProps, hostLink, serviceLink } from "./parts";
import { Text } from "./text";

export function Events({ cluster, now, query }: PageProps & { query: string }) {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  const events = cluster.events.filter((event) => {
    const text = [event.text, event.kind, cluster.services[event.service]?.name, cluster.nodes[event.node]?.name];
    return words.every((word) => text.join(" ").toLowerCase().includes(word));
  });
  return (
    <>
      <h1>Events</h1>
      <section class="events">
        {events.length ? (
          <Story events={events} cluster={cluster} now={now} />
        ) : (
          <p class="empty">{query ? `No event fits “${query}”.` : "Nothing happened since this host began to watch."}</p>
        )}
      </section>
    </>
  );
}

export const Story = ({ events, cluster, now }: { events: Happening[]; cluster: Cluster; now: number }) => (
  <ol class="story">
    {events.map((event) => {
      const service = cluster.services[event.service];
      const host = cluster.nodes[event.node];
      const link = service ? serviceLink(service.name) : host && hostLink(host.name);
      const text = <Text of={event.text} />;
      return (
        <li key={event.id}>
          <time datetime={event.time} title={zoned(event.time)}>
            {ago(event.time, now)}
          </time>
          {link ? <a href={link}>{text}</a> : <span>{text}</span>}
        </li>
      );
    })}
  </ol>
);
