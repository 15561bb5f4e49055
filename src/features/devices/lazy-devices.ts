import { ClusterError } from '../../core/errors.js';
import type { NodeDevices } from './directory/node-devices.js';
import type { Devices } from './api.js';
import type { ClusterNode } from '../../node/cluster-node.js';
import { productsOf } from './products/node-products.js';
import { checkRunning } from '../../host/running-node.js';
import type { DevicesEnvironment } from './devices-environment.js';

interface LazyDevices extends Devices {
  readonly load?: () => Promise<NodeDevices>;
}

/** Loads the device directory and placement at the first use. */
export function createLazyDevices(node: ClusterNode, { modules, secrets }: DevicesEnvironment): Devices {
  let loading: Promise<NodeDevices> | undefined;
  const start = async (): Promise<NodeDevices> =>
    (modules ?? (await import('./start.js'))).startDevices(node, { secrets, products: productsOf(node) });
  const load = (): Promise<NodeDevices> => {
    if (loading === undefined || node.state === 'stopped') checkRunning(node);
    return (loading ??= start());
  };
  const devices: LazyDevices = {
    load,
    get: async (device) => (await load()).get(device),
    list: async (query) => (await load()).list(query),
    count: async (filter) => (await load()).count(filter),
    watch: (options) => iterateLater(async () => (await load()).watch(options)),
    put: async (...given) => (await load()).put(...given),
    remove: async (device) => (await load()).remove(device),
    kick: async (device) => (await load()).kick(device),
    command: async (...given) => (await load()).command(...given),
    commandAll: (...given) => iterateLater(async () => (await load()).commandAll(...given)),
    result: async (...given) => (await load()).result(...given),
    read: async (device) => (await load()).read(device),
    history: async (...given) => (await load()).history(...given),
    log: async (device) => (await load()).log(device),
    authenticate: async (attempt) => (await load()).authenticate(attempt),
  };
  return devices;
}

/** The directory of a node, with what only gateways use. A module that loads it before it calls `onStop` is stopped before it. */
export async function loadDevices({ devices }: { readonly devices: LazyDevices }): Promise<NodeDevices> {
  const { load } = devices;
  if (load === undefined) throw new ClusterError('invalid-options', 'give a node that createNode of this package made');
  return load();
}

/** No generator, because that could not be ended while it waits for an item. */
function iterateLater<T>(open: () => Promise<AsyncIterable<T>>): AsyncIterable<T> {
  return {
    [Symbol.asyncIterator]: () => {
      let opening: Promise<AsyncIterator<T>> | undefined;
      return {
        next: async () => (await (opening ??= open().then((items) => items[Symbol.asyncIterator]()))).next(),
        return: async () => (await opening)?.return?.() ?? { done: true, value: undefined },
      };
    },
  };
}
