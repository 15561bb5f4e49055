/** Connects the channel `alarms` between an edge and its hub to the feature that implements its two ends. */
import { must } from '../../base/assert.ts';
import type { Principal } from '../../cluster/access/principal.ts';
import type { ServiceClient } from '../../cluster/rpc/service-types.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { type AlarmChannel, alarmChannel, type HubMessage } from './api/alarm-channel.ts';
import type { EdgeMethods } from './edge-contract.ts';

/** Runs the edge's end until the signal is aborted or the hub closes the channel. */
export async function runAlarmChannel(
  host: FeatureHost,
  client: ServiceClient<EdgeMethods>,
  signal: AbortSignal,
): Promise<void> {
  const channel = await loadChannel(host);
  await channel.runAtEdge((messages) => client.alarms(messages, { signal }));
}

/** Runs the hub's end. */
export async function serveAlarmChannel(
  host: FeatureHost,
  messages: AsyncIterable<unknown>,
  edge: Principal,
): Promise<AsyncIterable<HubMessage>> {
  return (await loadChannel(host)).serveAtHub(messages, edge);
}

async function loadChannel(host: FeatureHost): Promise<AlarmChannel> {
  const [channel] = await host.loadExtensions(alarmChannel);
  return must(channel, 'a feature with alarms');
}
