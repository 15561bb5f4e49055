import { ClusterError } from '../../base/errors.ts';
import { toOwnName } from '../../base/tenant-names.ts';
import { sleep } from '../../base/time/waiting.ts';
import { dataOwnersOf } from '../../host/data-owners.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import { listOwnerIds } from '../../state/streams/stream-owners.ts';

/** How long to wait for an owner whose resource was just deleted. A bridge needs a few seconds to stop. */
const stopWaitMs = 5000;
const pollIntervalMs = 250;

/**
 * Guards the removal of a stream that was not confirmed with `--yes`. Jobs, histories and bridges keep their data in
 * streams, whose names identify that owner. Rejects with `in-use` for the stream of a job, and for that of a running
 * history or bridge, whether it was started by a resource, an option or a program.
 */
export async function refuseUsedStream(host: FeatureHost, stream: string): Promise<void> {
  if (stream.startsWith('scalebus-job.')) {
    throw new ClusterError('in-use', `stream ${stream} holds the runs of a job: give --yes to lose them`);
  }
  // Derive from the stream's name which resources (configuration documents) could own it. Their ids have the form
  // `kind/name`. A resource of the kind `stream` only declares the stream, and does not prevent its removal.
  const ownerId = listOwnerIds(stream).find((one) => !one.startsWith('stream/'));
  if (ownerId === undefined) return;
  const [kind, name = ''] = ownerId.split('/');
  const { directory, clock } = (await host.use(streams)).streams.parts;
  // A history keeps its data either in embedded streams or, through a bridge, in an external database. If it was
  // switched from one to the other, the old streams remain and may be removed. So check whether the variant that uses
  // this stream is running, and not just the history.
  const isEmbeddedHistory = /^history\..+\.(?:inbox|commits|young|days|hours)\b/.test(stream);
  const bridgeQueue = kind === 'bridge' ? stream : `bridge.${name}.history`;
  // An embedded history runs if it has a service instance, whose id is the history's name, or `part-0.<name>` if it is
  // partitioned. A bridge runs if this node or another one asks to lead the stream that is its queue.
  const isRunning = (): boolean =>
    isEmbeddedHistory
      ? host.rpc.instances('scalebus.history-keeper').some((one) => [name, `part-0.${name}`].includes(one.id))
      : directory.isPreferredLeader(bridgeQueue) || directory.findPreferredLeaders(bridgeQueue).length > 0;
  // If the resource was just deleted, its history or bridge may still be stopping.
  if (!(await dataOwnersOf(host).stillExists(ownerId))) {
    for (let waitedMs = 0; waitedMs < stopWaitMs && isRunning(); waitedMs += pollIntervalMs) {
      await sleep(clock, pollIntervalMs);
    }
  }
  if (!isRunning()) return;
  const remedy = `delete the ${kind} first, or give --yes to lose what the stream holds`;
  throw new ClusterError('in-use', `stream ${stream} belongs to the running ${kind} ${toOwnName(name)}: ${remedy}`);
}
