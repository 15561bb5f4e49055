import { createMsgpackCodec, createViewingCodec } from '../../io/codec/msgpack-codec.js';
import { must } from '../../core/assert.js';
import { DirectoryWire } from './directory/device-record.js';
import { NodeDevices } from './directory/node-devices.js';
import { Pacer } from './directory/pacer.js';
import type { ReadDeviceHistory } from './api.js';
import type { Products } from './api/product.js';
import type { Secrets } from '../../core/secrets.js';
import type { Bridges } from '../bridges/api.js';
import type { NodeBridges } from '../bridges/node-bridges.js';
import type { ClusterNode } from '../../node/cluster-node.js';
import { CounterMetrics } from '../../io/metrics/counter-metrics.js';
import { checkRunning } from '../../host/running-node.js';
import { devicesContract } from './devices-contract.js';
import { devicesHandlers } from './devices-service.js';
import { createHolders, serveHolder } from './holder-service.js';

/** Lets a node own device records and use all devices. Only simulations give `slots`: it is the same on every node, for ever. */
export async function startDevices(
  node: ClusterNode,
  { secrets, products }: { readonly secrets: Secrets; readonly products: Products },
  slots = 1024,
): Promise<NodeDevices> {
  checkRunning(node);
  const { parts, bus, rpc, streams } = node;
  const { clock, logger } = parts;
  const placement = await parts.placement();
  checkRunning(node);
  const events: Record<string, number> = {};
  const count = (event: string): void => {
    events[event] = (events[event] ?? 0) + 1;
  };
  const members = new Map<string, number>();
  const devices = new NodeDevices(
    {
      bus,
      clock,
      random: parts.random.fork('devices'),
      logger,
      count,
      members,
      self: node,
      products,
      pacer: new Pacer(clock),
    },
    {
      placement,
      slots,
      secrets,
      wire: new DirectoryWire(createMsgpackCodec({ codeGeneration: false }), createViewingCodec()),
      holders: createHolders(node),
      history: {
        streams,
        ofBridge: (name) => readBridge(node, name),
        prefixOf: (edge) => parts.access.prefixOf?.(edge),
        parseDate: Date.parse,
      },
    },
  );
  const following = node.members$.subscribe(() => {
    const now = node.members();
    if (now.length === members.size && now.every(({ name, epoch }) => members.get(name) === epoch)) return;
    members.clear();
    for (const { name, epoch } of now) members.set(name, epoch);
    devices.onMembersChanged();
  });
  // Another node may have missed this one, although this one missed nobody.
  const unlisten = parts.links().listen(({ link }) => {
    if (members.has(link.peer.name)) devices.onMembersChanged();
  });
  serveHolder(rpc, devices.host);
  rpc.register(devicesContract, devicesHandlers(devices), { id: 'node' });
  const metrics = new CounterMetrics(parts, () => [
    { name: 'scalebus_devices_events_total', help: 'What the device directory did, by event', labels: {}, events },
    {
      name: 'scalebus_devices_unsent',
      help: 'Devices with news that their record lacks',
      labels: {},
      value: devices.host.held.outbox.size,
    },
  ]);
  parts.onStop('devices', async () => {
    await devices.stop();
    following.unsubscribe();
    unlisten();
    metrics.stop();
  });
  return devices;
}

function readBridge(
  { bridges }: { readonly bridges: Bridges & { readonly load?: () => Promise<NodeBridges> } },
  name: string,
): ReadDeviceHistory {
  const load = must(bridges.load, 'a node that createNode made');
  return async function* read(device, range) {
    yield* (await load()).history(name, device, range);
  };
}
