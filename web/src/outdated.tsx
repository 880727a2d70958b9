// The services whose tag has moved.

import { useDetail } from "./detail";
import { ago, count, counted, zoned } from "./format";
import type { Cluster } from "./model";
import { Advice, Section, serviceLink } from "./parts";
import { Name, Text } from "./text";

interface ServiceTag {
  Service: string;
  Tag: string;
  State: string;
  Newer: { Since: string }[];
  CheckedAt: string;
  Reason: string;
}

/** `only`: the name of a service. */
export function Outdated({ cluster, now, only }: { cluster: Cluster; now: number; only?: string }) {
  const report = useDetail<{ IsDaily: boolean; Services: ServiceTag[] }>("/api/swarm-agent/v1/images/tags", 60_000, [cluster.summary.state]);
  const tags = report?.Services.filter((one) => !only || one.Service === only) ?? [];
  const outdated = tags.filter((one) => one.State === "outdated");
  const failed = tags.filter((one) => one.State === "unknown" && one.CheckedAt && report?.IsDaily);
  if (!outdated.length && !failed.length) return null;
  const name = (one: ServiceTag) => (
    <a href={serviceLink(one.Service)}>
      <Name of={one.Service} />
    </a>
  );
  return (
    <Section class="outdated" title={only ? "Newer image" : "Newer images"} note={!only && count(outdated.length)}>
      <ul>
        {outdated.map((one) => (
          <li key={one.Service}>
            {name(one)}: <Name of={one.Tag} /> has moved, first seen <time title={zoned(one.Newer[0]!.Since)}>{ago(one.Newer[0]!.Since, now)}</time>
          </li>
        ))}
      </ul>
      {outdated.length > 0 && (
        <p class="hint">
          <Advice text="Update a project with `swarm deploy --pull`." />
        </p>
      )}
      {failed.length > 0 && (
        <details>
          <summary>Unknown for {counted(failed.length, "service")}</summary>
          {failed.map((one) => (
            <p key={one.Service} class="hint">
              {name(one)}: <Text of={one.Reason} />
            </p>
          ))}
        </details>
      )}
    </Section>
  );
}
