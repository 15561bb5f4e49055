import { ClusterError } from '../../../base/errors.ts';
import { NodeClock } from '../../../io/nodejs/node-clock.ts';
import { sendMqttLoad } from '../mqtt-load.ts';
import {
  type LoadRequest,
  type LoadResult,
  invokeOnNode,
  operationsContract,
} from '../../../host/operations-service/operations-contract.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';
import { readSecretPairs } from '../../../host/commands/read-pairs.ts';

/** Implements `scalebus bench`. It measures each kind of work with one message in flight, and with many. */
export async function measureCluster(
  runtime: GuestCommandRuntime,
  targets: { readonly to?: string; readonly mqtt?: string },
  options: Omit<LoadRequest, 'kind' | 'to'>,
): Promise<void> {
  const { guest, terminal } = runtime;
  const { name } = guest.host;
  const receiver =
    targets.to ?? (await guest.instances(operationsContract.name)).find(({ node }) => node !== name)?.node;
  if (receiver === undefined && targets.mqtt === undefined) {
    throw new ClusterError('not-found', 'there is nothing to measure: start a second node, or give --mqtt');
  }
  const loads = Array.from(new Set([1, options.inFlight]), (inFlight) => ({ ...options, inFlight }));
  const sender = { node: name, timeoutMs: 2 * options.durationMs + runtime.timeoutMs };
  if (receiver !== undefined) {
    for (const kind of ['events', 'calls'] as const) {
      for (const load of loads) {
        const request = { kind, from: name, to: receiver, ...load };
        show(runtime, { ...request, ...(await invokeOnNode(guest, sender, 'sendLoad', request)) });
      }
    }
  }
  if (targets.mqtt === undefined) {
    terminal.note('give --mqtt HOST:PORT to measure the broker too');
    return;
  }
  const [from = '', to = from] = targets.mqtt.split(',');
  const text = runtime.readEnv('SCALEBUS_MQTT_LOGIN');
  const [user] = Object.entries(readSecretPairs(text === undefined ? [] : [text], 'user'));
  const login = user === undefined ? {} : { username: user[0], password: user[1] };
  for (const load of loads) {
    const result = await sendMqttLoad(new NodeClock(), { ...load, from, to, login }, terminal.signal);
    show(runtime, { kind: 'mqtt', from, to, ...load, ...result });
  }
}

function show(
  { print }: GuestCommandRuntime,
  row: LoadResult & Omit<LoadRequest, 'kind'> & { readonly kind: string; readonly from: string },
): void {
  const { kind, from, to, inFlight, perSecond, medianMs, p99Ms } = row;
  const figures = `${Math.round(perSecond)}/s, median ${medianMs.toFixed(2)} ms, p99 ${p99Ms.toFixed(2)} ms`;
  print(row, `${kind} from ${from} to ${to}, ${inFlight} in flight: ${figures}`);
}
