import { ClusterError } from '../../base/errors.js';
import { toOwnName } from '../../base/tenant-names.js';
import { sleep } from '../../base/time/waiting.js';
import { dataOwnersOf } from '../../host/data-owners.js';
import type { FeatureHost } from '../../host/feature.js';
import { streams } from '../../state/streams/feature.js';
import { listOwnerIds } from '../../state/streams/stream-owners.js';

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
  // The name of a stream yields the ids of the resources that could own it, as `kind/name`. A plain stream resource is
  // no obstacle.
  const id = listOwnerIds(stream).find((one) => !one.startsWith('stream/'));
  if (id === undefined) return;
  const [kind, name = ''] = id.split('/');
  const { directory, clock } = (await host.use(streams)).streams.parts;
  // A history keeps its data either in embedded streams or, through a bridge, in an external database. After a switch,
  // the streams of the previous store remain, so check the store that this stream belongs to. An embedded history runs
  // if it has a service instance. A bridge runs if some node offers to lead its queue.
  const isEmbedded = /^history\..+\.(?:inbox|commits|young|days|hours)\b/.test(stream);
  const queue = kind === 'bridge' ? stream : `bridge.${name}.history`;
  const isRunning = (): boolean =>
    isEmbedded
      ? host.rpc.instances('scalebus.history-keeper').some((one) => [name, `part-0.${name}`].includes(one.id))
      : directory.isPreferredLeader(queue) || directory.findPreferredLeaders(queue).length > 0;
  // If the resource was just deleted, its history or bridge may still be stopping.
  if (!(await dataOwnersOf(host).stillExists(id))) {
    for (let waitedMs = 0; waitedMs < stopWaitMs && isRunning(); waitedMs += pollIntervalMs) {
      await sleep(clock, pollIntervalMs);
    }
  }
  if (!isRunning()) return;
  const todo = `delete the ${kind} first, or give --yes to lose what the stream holds`;
  throw new ClusterError('in-use', `stream ${stream} belongs to the running ${kind} ${toOwnName(name)}: ${todo}`);
}
