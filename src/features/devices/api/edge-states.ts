/**
 * Makes the devices of an edge visible at its hub. An edge is a cluster in another place that connects to a central
 * cluster, the hub, with an account. It streams the states of its devices over one RPC channel, and the hub enters
 * those that the account's permissions allow in its own directory.
 */
import type { RpcManager } from '../../../cluster/rpc/rpc-manager.ts';
import { heapCosts } from '../../../cluster/access/machine/quotas.ts';
import type { Holding } from '../../../cluster/access/usage.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { perNode } from '../../../host/host-of.ts';
import { usageOf } from '../../../host/node-usage.ts';
import type { DeviceRef } from './device.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { commandTopic, onlineTopic, reportTopic } from './device-topic.ts';
import { findName, nameToRef, toRefAtHub } from '../directory/device-name.ts';
import type { EdgeDevices } from '../directory/edge-devices.ts';
import type { Principal } from '../../../cluster/access/principal.ts';
import { sendWithValues, type ValuesRequest } from '../directory/edge-values.ts';
import { PushQueue } from '../../../base/collections/push-queue.ts';
import { devicesContract } from '../operations.ts';
import { devicesOf, loadDevices } from './directory.ts';

export type { ValuesRequest } from '../directory/edge-values.ts';

/**
 * Runs on an edge: streams the states of its devices to the hub, and the latest values that the hub requests. `open`
 * starts the channel and returns the hub's responses. The function first waits until some node runs the directory, so
 * an edge without devices never loads it.
 */
export async function sendStatesToHub(
  open: (states: AsyncIterable<unknown>) => AsyncIterable<true | ValuesRequest>,
  node: HostNode,
  rpc: RpcManager,
  signal: AbortSignal,
): Promise<void> {
  await new Promise<void>((resolve) => {
    const check = (): void => {
      if (!signal.aborted && rpc.instances(devicesContract).length === 0) return;
      unlisten();
      signal.removeEventListener('abort', check);
      resolve();
    };
    const unlisten = rpc.listen(check);
    signal.addEventListener('abort', check);
    check();
  });
  if (signal.aborted) return;
  const devices = devicesOf(node);
  const requests = new PushQueue<ValuesRequest & { readonly arrivedMs: number }>();
  try {
    for await (const response of open(sendWithValues(devices.watch({ signal }), requests, devices, node.parts))) {
      if (response !== true) requests.push({ ...response, arrivedMs: node.parts.clock.wallMs() });
    }
  } finally {
    requests.clear();
    requests.end();
  }
}

/** The devices of each edge that streams its states to this node. */
const connectedEdgesOf = perNode('devices of edges', () => new Map<string, EdgeDevices>());

/** Runs on the hub: counts the devices of an edge. Returns `undefined` unless the edge streams states to this node. */
export function countEdgeDevices(node: HostNode, edge: string): number | undefined {
  return connectedEdgesOf(node).get(edge)?.size;
}

/**
 * Runs on the hub: returns the handler for the state stream of an edge. Its first response, `true`, confirms that the
 * hub is listening. Later ones request latest values.
 */
export function receiveEdgeStates(
  node: HostNode,
): (states: AsyncIterable<unknown>, edge: Principal) => AsyncIterable<true | ValuesRequest> {
  // An edge may reconnect before its old stream has ended. The end of the old stream must then leave the devices alone,
  // because the new stream reports on them. This map shows whether a newer stream exists.
  const latestStreamByEdge = new Map<string, unknown>();
  const connectedEdges = connectedEdgesOf(node);
  return async function* (states, edge) {
    const { name } = edge;
    let devices: EdgeDevices | undefined;
    // Tracks the devices and memory that this stream uses, and counts them towards the quotas of the edge's account
    // until it is closed.
    const edgeUsage = usageOf(node).open(edge);
    const hasMemoryFor = createHeapCheck(edgeUsage);
    latestStreamByEdge.set(name, states);
    try {
      yield true;
      for await (const state of states) {
        devices ??= (await loadDevices(node)).openEdge({
          name,
          prefix: edge.scope.prefix ?? '',
          mayReportState: (device) => mayReportState(edge, device) && hasMemoryFor(device),
          quota: edge.quotas.devicesMax === undefined ? undefined : edgeUsage,
          mayReport: (device) => edge.allows('edge-publish', reportTopic(device)),
          // `answer` is the permission to handle requests on a topic.
          mayCommand: (topic) => edge.allows('answer', topic),
        });
        if (latestStreamByEdge.get(name) === states) connectedEdges.set(name, devices);
        // Enters the item in the directory. The result, if any, requests latest values from the edge.
        const request = await devices.receive(state);
        if (request !== undefined) yield request;
      }
    } finally {
      edgeUsage.close();
      if (connectedEdges.get(name) === devices) connectedEdges.delete(name);
      if (latestStreamByEdge.get(name) === states) latestStreamByEdge.delete(name);
      await devices?.end(() => latestStreamByEdge.has(name));
    }
  };
}

/**
 * Maps a device that an edge has named to its name at the hub. Returns `undefined` if the hub would never send it this
 * command through that edge.
 */
export function findCommandedDevice(edge: Principal, nameAtEdge: unknown, command: string): DeviceRef | undefined {
  const validName = findName(nameAtEdge);
  if (validName === undefined) return undefined;
  const [atEdge, atHub] = [nameToRef(validName), toRefAtHub(edge.scope.prefix ?? '', validName)];
  const isAllowed = mayReportState(edge, atEdge) && edge.allows('answer', commandTopic(atEdge, command));
  return isAllowed && findName(atHub) !== undefined ? atHub : undefined;
}

/**
 * An edge may report the state of a device if it may publish its `online` topic. Devices of tenants are excluded,
 * because the tenants of an edge are not those of its hub.
 */
function mayReportState(edge: Principal, device: DeviceRef): boolean {
  return findTenant(device.product) === undefined && edge.allows('edge-publish', onlineTopic(device));
}

/**
 * Estimated memory per device while its edge is connected. The device's record in the directory lasts longer, and is
 * counted separately.
 */
const edgeDeviceBytes = 1024;

/**
 * Returns a function that decides whether the hub has memory for a device of an edge. The first call for a device adds
 * its estimated memory to the usage of the edge's account. While the node is short of heap, it returns false for new
 * devices and reports the refusal. Devices that are already counted always pass.
 */
function createHeapCheck(holding: Holding): (device: DeviceRef) => boolean {
  const { usage, payer } = holding;
  const chargedDevices = new Set<string>();
  return ({ product, id }) => {
    const name = `${product}/${id}`;
    if (chargedDevices.has(name)) return true;
    if (usage.isShortOfHeap(payer.owner)) {
      usage.refuseByHeap(payer);
      return false;
    }
    chargedDevices.add(name);
    // Add only the bytes. The number of devices is counted elsewhere, so the amount is 0.
    holding.add('devices', 0, edgeDeviceBytes);
    // The directory record stays after the edge has disconnected, so it is charged separately.
    holding.chargeLeftover(name, heapCosts.record);
    return true;
  };
}
