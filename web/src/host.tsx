// One host: what it uses, what runs on it, and what it hears from the others.

import { availability } from "./actions";
import { Button } from "./button";
import { Spark } from "./chart";
import { type HostDetail, type Samples, useDetail } from "./detail";
import { ago, bytes, counted, duration, percent } from "./format";
import { HostLoss } from "./losses";
import { type Host, type Task, compare, concerns, isWanted, levelOf, taskName } from "./model";
import { Dot, Facts, type PageProps, Section, Swatch, Trouble, serviceLink } from "./parts";
import { TaskEnd, TaskState } from "./service";
import { Name, Text } from "./text";
import { Usage } from "./usage";
import { OwnVolumes } from "./volumes";

export function HostPage({ cluster, now, act, host }: PageProps & { host: Host }) {
  const detail = useDetail<HostDetail>(`/api/swarm-agent/v1/ui/nodes/${host.id}`, 10_000, [host, cluster.ofNode.get(host.id)]);
  const name = (task: Task) => taskName(task, cluster.services);
  const tasks = (cluster.ofNode.get(host.id) ?? [])
    .filter((task) => isWanted(task) || task.state === "running")
    .sort((a, b) => compare(name(a), name(b)));
  const problems = cluster.summary.problems.filter((one) => concerns(one, host));
  const samples = detail?.samples;
  const labels = Object.entries(detail?.labels ?? {}).map(([label, value]) => (value ? `${label}=${value}` : label));
  const volumes = Object.values(cluster.volumes).filter((volume) => volume.node === host.id || volume.move?.node === host.id);
  const ready = host.state === "ready";
  return (
    <>
      <header class="title">
        <div>
          <h1>
            <Name of={host.name} />
          </h1>
          <p aria-live="polite">
            <Dot level={levelOf(host, problems)} />
            {host.state}
            {host.availability !== "active" && `, ${host.rebooting ? "rebooting" : host.availability}`}
            {host.role !== "worker" && `, ${host.role}`}
            {problems.map((problem) => (
              <Trouble key={problem.kind + problem.id} problem={problem} />
            ))}
            {host.reboot && !host.rebooting && (
              <span class="reason">
                it needs a reboot: {host.reboot}. Run <code>swarm host reboot {host.name}</code>
              </span>
            )}
          </p>
        </div>
        {act && (
          <div class="actions">
            {host.availability === "active" ? (
              // The dialog needs the warnings.
              <Button disabled={!detail} onClick={() => act(availability(host, "drain", detail?.data_warnings))}>
                Drain
              </Button>
            ) : (
              <Button onClick={() => act(availability(host, "active"))}>Activate</Button>
            )}
          </div>
        )}
      </header>
      <Usage of={host} now={now} />
      <OwnVolumes volumes={volumes} warnings={detail?.data_warnings} cluster={cluster} now={now} />
      <div class="columns">
        <Section title="Tasks" note={tasks.length}>
          {tasks.length ? (
            <ul class="slots used">
              {tasks.map((task) => (
                <TaskRow key={task.id} task={task} cluster={cluster} now={now} use={samples?.tasks[task.id]} />
              ))}
            </ul>
          ) : (
            <p class="empty">No task runs here.</p>
          )}
        </Section>
        <aside>
          <Section title="About">
            <Facts
              of={[
                ["Address", host.address],
                ["System", host.os],
                ["Size", `${counted(host.cpus, "CPU")}, ${bytes(host.memory)}`],
                ["Docker", host.engine],
                ["Agent", host.version ? `${host.version} (build ${host.agent})` : host.agent],
                ["Feature level", host.level ? String(host.level) : ""],
                ["Certificate", detail?.certificate_expires ? `${duration(Date.parse(detail.certificate_expires) - now)} left` : ""],
                ["Labels", labels.length ? labels.map((label) => <div key={label}><Text of={label} /></div>) : ""],
              ]}
            />
            <a href={`#/events?${new URLSearchParams({ q: host.name }).toString()}`}>Events of this host</a>
          </Section>
          {!!detail?.hears.length && (
            <Section title="What it hears">
              <ul class="hears">
                {detail.hears.map((other) => (
                  <li key={other.node}>
                    <Dot level={other.state === "alive" ? "ok" : "bad"} />
                    {cluster.nodes[other.node]?.name ?? other.node}
                    <span class="hint">
                      {other.state}, heard {ago(new Date(now - other.heard * 1000).toISOString(), now)}
                    </span>
                  </li>
                ))}
              </ul>
            </Section>
          )}
        </aside>
      </div>

      {ready && <HostLoss cluster={cluster} host={host} />}
    </>
  );
}

function TaskRow({ task, cluster, now, use }: { task: Task; use?: { cpu: Samples; memory: Samples } } & Omit<PageProps, "act">) {
  const name = cluster.services[task.service]?.name ?? "";
  const last = (values: Samples) => values.findLast((value) => value !== null);
  const cpu = use && last(use.cpu);
  const memory = use && last(use.memory);
  return (
    <li>
      <div class="slot">
        <span class="name">
          <Swatch name={name} />
          <a href={serviceLink(name)}>
            <Name of={taskName(task, cluster.services)} />
          </a>
        </span>
        <TaskState task={task} host={cluster.nodes[task.node]} now={now} />
        {use && (
          <>
            <span class="use" title="CPU" data-label="CPU">
              <Spark values={use.cpu} />
              {cpu != null && percent(cpu)}
            </span>
            <span class="use" title="Memory" data-label="Memory">
              <Spark values={use.memory} />
              {memory != null && bytes(memory)}
            </span>
          </>
        )}
      </div>
      <TaskEnd task={task} service={cluster.services[task.service]} />
    </li>
  );
}
