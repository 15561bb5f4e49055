import { findTenant, toOwnName } from '../../base/tenant-names.ts';
import { ruleReplayConsumer } from '../../cluster/access/system-names.ts';
import type { Concern, HealthFinding } from '../../host/node-health.ts';
import type { HostedStream } from './hosted-stream.ts';
import type { LocalStreams } from './local-streams.ts';
import { partitionOf } from './replication-settings.ts';
import { streamFillOf } from './stream-fill.ts';

/** The used fraction of a limit from which a stream is reported. */
const warnFraction = 0.5;
/** Matches the name of a rule's dead-letter stream, and captures the rule. */
const deadLettersOfRule = /^rule\.(.+)\.dead$/;

/** Returns the rule whose dead letters a stream holds, without the prefix of its tenant. */
export function findDeadLetterRule(stream: string): string | undefined {
  return deadLettersOfRule.exec(toOwnName(stream))?.[1];
}

/**
 * Returns a notice for each rule of the operator whose dead letters wait at this leader. Like those of a bridge, they do
 * not fail `status --check`: nothing is lost yet, and commands for offline devices fail every day.
 */
export function findWaitingDeadLetters(local: LocalStreams): readonly HealthFinding[] {
  return local.names().flatMap((name): readonly HealthFinding[] => {
    const rule = findTenant(name) === undefined ? findDeadLetterRule(name) : undefined;
    const hosted = rule === undefined ? undefined : local.findHosted(name);
    if (hosted === undefined) return [];
    const { first, end } = hosted.leader.log;
    const waiting = end - Math.max(first, hosted.findPosition(ruleReplayConsumer) ?? first);
    if (waiting <= 0) return [];
    const message = `Failed actions that wait for a replay: ${waiting}.`;
    const remedy = `See why with scalebus stream read ${name} --until-now. Correct the rule or its server, and run scalebus rule replay ${rule}.`;
    return [{ kind: 'notice', subject: `the dead letters of rule ${rule}`, message, remedy }];
  });
}

/**
 * Returns a warning for each stream of this leader that will hold devices back when it is full. Bridges and histories
 * have warnings of their own, because their streams are not changed directly.
 */
export function findFillingStreams(local: LocalStreams): readonly Concern[] {
  return local.names().flatMap((name): readonly Concern[] => {
    const hosted = /^(?:bridge|history)\./.test(name) ? undefined : local.findHosted(name);
    const rule = findDeadLetterRule(name);
    const fill = hosted === undefined ? 0 : fillOf(hosted, rule !== undefined);
    if (hosted === undefined || fill < warnFraction) return [];
    const tenant = findTenant(name);
    const effect =
      rule === undefined ? 'reports on its topics are not acknowledged' : 'failed actions hold up their rule';
    const message = `It is at ${Math.min(100, Math.floor(fill * 100))} % of its limit. When it is full, ${effect}.`;
    const remedy =
      rule === undefined
        ? describeRemedy(name, hosted)
        : `Correct the rule or its server, and run scalebus rule replay ${rule}. To discard the dead letters: scalebus stream remove ${toOwnName(name)}`;
    return [{ kind: 'at-risk', subject: `the size of stream ${name}`, message, remedy, ...(tenant && { tenant }) }];
  });
}

function fillOf({ leader: { definition, log } }: HostedStream, hasDeadLetters: boolean): number {
  return hasDeadLetters || (definition.topics ?? []).length > 0 ? streamFillOf(log, definition) : 0;
}

function describeRemedy(name: string, hosted: HostedStream): string {
  const { definition } = hosted.leader;
  const stream = toOwnName(partitionOf(definition)?.group ?? name);
  const consumers = definition.retention?.untilAcknowledged === true ? hosted.sampleConsumerMetrics() : [];
  const positionOf = (consumer: string): number => hosted.findPosition(consumer) ?? 0;
  const [slowest] = consumers.map(({ labels }) => labels.consumer).toSorted((a, b) => positionOf(a) - positionOf(b));
  if (slowest === undefined) {
    return `Raise its retention. To give it up with its records: scalebus stream remove ${stream}`;
  }
  return `Repair its consumer ${slowest}, or raise its retention. To give up what that has not read: scalebus consumer reset ${stream} ${slowest} --from new`;
}
