/**
 * Explains to the operator why device reports are not acknowledged. A report waits for each *sink*, which is a stream,
 * rule or bridge that selects its topic, so one sink that is down or stuck holds back all those devices.
 */
import { findTenant, toOwnName } from '../../base/tenant-names.ts';
import type { Concern } from '../../host/node-health.ts';
import { backlogIdToSink, backlogIdToStream, pausedMessage } from './api/backlog-names.ts';
import { awaitedRoot, entryToPath, type SinkEntry, sinkId } from './sink-entry.ts';
import type { StuckDiagnosis } from './sink-queue.ts';

const namesMax = 5;

/**
 * Returns the warning about _awaited_ sinks, which existed in a lost registry and have not been started since. Returns
 * `undefined` if there are none.
 */
export function findAwaitedWarning(sinks: Iterable<SinkEntry>): Concern | undefined {
  const awaited = [...sinks].filter(({ isAwaited }) => isAwaited === true);
  const [first] = awaited;
  if (first === undefined) return undefined;
  const names = awaited.slice(0, namesMax).map(sinkId).join(', ');
  const more = awaited.length > namesMax ? ` and ${awaited.length - namesMax} more` : '';
  return {
    kind: 'stopped',
    subject: 'takers of an earlier registry',
    message: `The registry is new, and these are not back, so reports on their topics are not acknowledged: ${names}${more}.`,
    remedy: `${toRemedy(first)} To continue without all of them: scalebus registry delete ${awaitedRoot}`,
  };
}

/**
 * Returns the cause and the remedy for a sink that accepts no events. `nodes` are the nodes that run it or store its
 * data. The remedy never suggests deleting the sink while one of them is a member, unless the sink is awaited.
 */
export function explainStuckSink(
  sink: SinkEntry,
  nodes: readonly string[],
  isMember: (node: string) => boolean,
): StuckDiagnosis {
  const running = nodes.filter(isMember);
  if (running.length === 0 || sink.isAwaited === true) {
    return { cause: 'it is away', remedy: toRemedy(sink), isAway: true, nodes };
  }
  const away = nodes.filter((node) => !running.includes(node));
  const startAdvice = away.length === 0 ? '' : ` Start the missing nodes (${away.join(', ')}).`;
  // A rule responds only when its outputs are stored, so the cause may be downstream.
  const adviceStart =
    sink.kind === 'rule'
      ? 'If it writes to a stream or bridge, see whether that one is full. Otherwise check'
      : 'Check';
  return {
    cause: 'it does not answer in time',
    remedy: `${adviceStart} the disk and the load of its running nodes (${running.join(', ')}), and whether the registry answers.${startAdvice} Reports then resume automatically.`,
    isAway: false,
  };
}

/**
 * Returns the warning about a backlog, which lasts as long as the backlog does. `fill` is the used fraction of its
 * size, `rejection` the last error of its sink, and `diagnosis` is `undefined` if no node runs that sink.
 */
export function describeBacklog(
  id: string,
  fill: number,
  rejection: string | undefined,
  diagnosis: StuckDiagnosis | undefined,
): Concern {
  const [stream, sink] = [backlogIdToStream(id), backlogIdToSink(id)];
  const name = sink.slice(sink.indexOf(' ') + 1);
  const isRunning = diagnosis?.isAway === false;
  const cause = isRunning ? rejection : (diagnosis?.cause ?? 'no node runs it');
  const effect =
    fill >= 1
      ? 'It is full, so new reports are not acknowledged.'
      : `New reports are acknowledged until it is full, and it is at ${Math.floor(fill * 100)} %.`;
  const resume = `scalebus rule resume ${toOwnName(name)}`;
  let advice = `Repair what ${sink} waits for.`;
  if (!isRunning) advice = adviseStart(sink, diagnosis);
  else if (cause === undefined) advice = 'Wait for it.';
  else if (cause === pausedMessage) advice = `Run ${resume}.`;
  else if (sink !== id) advice = `Make room for more keys in ${sink}.`;
  const discard = isRunning && sink.startsWith('rule ') ? `${resume} --discard` : `scalebus stream remove ${stream}`;
  const tenant = findTenant(name);
  return {
    // The `at-risk` warnings of a tenant do not fail the status of the operator.
    ...(tenant === undefined ? { kind: 'stopped' } : { kind: 'at-risk', tenant }),
    subject: `the ${sink === id ? 'backlog' : 'overflow'} of ${sink}`,
    message: `${effect} Those that it has wait in the stream ${stream}: ${cause ?? 'it is catching up'}`,
    remedy: `${advice} It then gets them in their order. To give them up: ${discard}`,
  };
}

function adviseStart(sink: string, diagnosis: StuckDiagnosis | undefined): string {
  const nodes = diagnosis?.nodes?.join(', ') ?? '';
  return `Start a node that runs ${sink}${nodes === '' ? '' : ` (${nodes})`}.`;
}

/** Returns the remedy for a sink whose nodes are offline. */
function toRemedy(sink: SinkEntry): string {
  const { kind, name, isAwaited } = sink;
  const path = entryToPath({ kind, name, isAwaited });
  if (isAwaited === true) {
    return `Apply the resources again, or start their programs. To continue without ${sinkId(sink)}, run scalebus registry delete ${path}.`;
  }
  return kind === 'stream'
    ? `Start its node. If that is gone for good, scalebus lose NAME lets another replica take over. Only if no replica is left, remove the stream, or delete its keys at ${path} with scalebus registry delete.`
    : `Start its node, or remove the ${kind}. If it is gone for good, delete its keys at ${path} with scalebus registry delete.`;
}

/** The warning of a gateway or broker without a data directory that does not know its cluster yet. */
export const unreachedWarning: Concern = {
  kind: 'stopped',
  subject: 'reports of devices',
  message: 'This node acknowledges none, because it has not reached its cluster, whose nodes may have to store them.',
  remedy: 'Start the nodes that its seeds name, or repair the network. If it may run alone, add it to its own seeds.',
};
