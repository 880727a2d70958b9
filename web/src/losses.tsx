// What the loss of a host would cost: one line on the first page, a page of all hosts, and a part of each host's page.

import { useDetail } from "./detail";
import { type Cluster, type Host } from "./model";
import { Advice, Dot, Section, hostLink } from "./parts";

interface Finding {
  Severity: string;
  Text: string;
  Remedy: string;
}

interface Report {
  Severity: string;
  Summary: string;
  Hosts: { ID: string; Hostname: string; Findings: Finding[] }[];
}

/** The answer is costly, so only a change of the cluster's summary asks for it early. */
const useLosses = (cluster: Cluster, host = "") =>
  useDetail<Report>(`/api/swarm-agent/v1/losses${host && `/${host}`}`, 60_000, [cluster.summary.state]);

export function LossLine({ cluster }: { cluster: Cluster }) {
  const report = useLosses(cluster);
  return (
    <p class="remark loss">
      {report && (
        <>
          <Dot level={report.Severity === "ok" ? "ok" : "warning"} />
          <a href="#/losses"><Advice text={report.Summary} /></a>
        </>
      )}
    </p>
  );
}

export function Losses({ cluster }: { cluster: Cluster }) {
  const report = useLosses(cluster);
  return (
    <>
      <header class="title">
        <div>
          <h1>If a host is lost</h1>
          <p>{report ? <Advice text={report.Summary} /> : "Waiting for the managers …"}</p>
        </div>
      </header>
      {report?.Hosts.map((host) => (
        <Section key={host.ID} title={host.Hostname} note={<a href={hostLink(host.Hostname)}>About this host</a>}>
          <Findings of={host.Findings} />
        </Section>
      ))}
    </>
  );
}

export function HostLoss({ cluster, host }: { cluster: Cluster; host: Host }) {
  const findings = useLosses(cluster, host.id)?.Hosts[0]?.Findings;
  return findings ? (
    <Section title="If this host is lost" note={<a href="#/losses">All hosts</a>}>
      <Findings of={findings} />
    </Section>
  ) : null;
}

const Findings = ({ of }: { of: Finding[] }) => (
  <ul class="findings">
    {of.map((finding) => (
      <li key={finding.Text} class="remark">
        <Dot level={finding.Severity} />
        <div>
          <p>
            <Advice text={finding.Text} />
          </p>
          {finding.Remedy && <p class="hint">Remedy: <Advice text={finding.Remedy} /></p>}
        </div>
      </li>
    ))}
  </ul>
);
