// A stack's backups, and its data that no backup saves.

import { useEffect } from "preact/hooks";
import { backUpStack, restoreStack } from "./actions";
import { post } from "./api";
import { Button } from "./button";
import { useDetail } from "./detail";
import { ago, bytes, count, local, localNote } from "./format";
import { releaseOf } from "./model";
import { Advice, Dot, type PageProps, Remark, Section, serviceLink, useRows } from "./parts";
import { ReleaseState } from "./release";
import { Name, Text } from "./text";

interface Backup {
  id: string;
  time: string;
  cause: string;
  deployment: number;
  size: number;
  dumps: string[];
  restore_test: string;
  test_passed: boolean | null;
  is_restored: boolean;
}

interface Unprotected {
  service: string;
  target: string;
  source: string;
  reason: string;
  remedy: string;
}

interface Answer {
  listed: { backups: Backup[]; unprotected: Unprotected[]; problems: string[] };
  has_data: boolean;
  steps: Record<string, string>;
  unread: string[];
}

export function Backups({ cluster, now, act, stack }: PageProps & { stack: string }) {
  const path = `/backups/${encodeURIComponent(stack)}`;
  const release = releaseOf(cluster, stack);
  const answer = useDetail<Answer>(path, 2000, [release?.release]);
  const steps = Object.entries(answer?.steps ?? {});
  const mayRefresh = !!act && !!answer?.unread.length;
  // The remark below stays if the hosts cannot read the repositories.
  useEffect(() => void (mayRefresh && post(path).catch(() => undefined)), [mayRefresh]);
  const actNow = release?.release || steps.length ? undefined : act;
  return (
    <>
      <header class="title">
        <div>
          <h1>
            Backups of <Name of={stack} />
          </h1>
          <p>{answer ? "Each backup has all volumes of the stack at one instant." : "Waiting for the managers …"}</p>
        </div>
        {actNow && answer?.has_data && (
          <div class="actions">
            <Button onClick={() => actNow(backUpStack(stack))}>Back up now</Button>
          </div>
        )}
      </header>
      {release && (
        <section>
          <ReleaseState release={release} act={act} />
        </section>
      )}
      {answer && (
        <Section title="Backups" note={localNote()}>
          {steps.map(([volume, step]) => (
            <p key={volume} class="remark" role="status">
              <Dot level="busy" />
              <span>
                Backing up <Name of={volume} />: <Text of={step} />
              </span>
            </p>
          ))}
          {answer.listed.problems.map((text) => (
            <Remark key={text}>
              <Advice text={text} />
            </Remark>
          ))}
          {answer.unread.length > 0 && <Remark>{`The list may be incomplete, because no host has read the backups of ${answer.unread.join(", ")} just now.`}</Remark>}
          {answer.listed.backups.length ? (
            <BackupTable backups={answer.listed.backups} stack={stack} now={now} act={actNow} />
          ) : (
            <p class="empty">{answer.has_data ? "There is no backup of the whole stack yet." : "The stack has no data with backups."}</p>
          )}
        </Section>
      )}
      {!!answer?.listed.unprotected.length && <Gaps mounts={answer.listed.unprotected} />}
    </>
  );
}

function BackupTable({ backups, stack, now, act }: Omit<PageProps, "cluster"> & { backups: Backup[]; stack: string }) {
  const [shown, end] = useRows(backups);
  return (
    <div role="table" class="listing backups" aria-label="Backups" aria-rowcount={backups.length}>
      <div role="row" class="row head">
        {["Time", "Why", "Deployment", "Size", "Restore test", "ID"].map((title) => (
          <span key={title} role="columnheader">
            {title}
          </span>
        ))}
      </div>
      {shown.map(({ id, time, cause, deployment, size, dumps, restore_test, test_passed, is_restored }) => (
        <div key={id} role="row" class="row">
          <span role="cell" class="name">
            {local(time)}
            <small class="of">{ago(time, now)}</small>
          </span>
          <span role="cell" data-label="Why">
            {cause}
            {is_restored && <em class="tag">restored</em>}
            {dumps.length > 0 && <small class="of">only a dump of {dumps.join(", ")}</small>}
          </span>
          <span role="cell" data-label="Deployment">
            {deployment || <span class="of">none</span>}
          </span>
          <span role="cell" data-label="Size">
            {bytes(size)}
          </span>
          <span role="cell" data-label="Restore test">
            <Dot level={test_passed === null ? "idle" : test_passed ? "ok" : "bad"} />
            <Text of={restore_test} />
          </span>
          <span role="cell" data-label="ID" class="choice">
            <code>{id.slice(0, 8)}</code>
            {act && <Button onClick={() => act(restoreStack(stack, id, time))}>Restore</Button>}
          </span>
        </div>
      ))}
      <div ref={end} />
    </div>
  );
}

const Gaps = ({ mounts }: { mounts: Unprotected[] }) => (
  <Section title="Data without backups" note={count(mounts.length)}>
    <ul class="findings">
      {mounts.map(({ service, target, source, reason, remedy }) => (
        <li key={`${service} ${target}`} class="remark">
          <Dot level="warning" />
          <div>
            <p>
              <a href={serviceLink(service)}>
                <Name of={service} />
              </a>
              <Text of={` writes to ${target}${source && ` (${source})`}: ${reason}`} />
            </p>
            {remedy && (
              <p class="hint">
                Remedy: <Advice text={remedy} />
              </p>
            )}
          </div>
        </li>
      ))}
    </ul>
  </Section>
);
