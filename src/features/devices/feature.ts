import { must } from '../../base/assert.ts';
import { closeOnUnsubscribe } from '../../base/closable-items.ts';
import { loadOnce } from '../../base/load-once.ts';
import { createLazyMethods } from '../../host/lazy-methods.ts';
import { defineFeature, extend, type FeatureHost } from '../../host/feature.ts';
import { tenantParts, tenantQuotas } from '../../host/tenant-part.ts';
import { placement } from '../../state/placement/feature.ts';
import { registry } from '../../state/registry/feature.ts';
import { resources } from '../../state/resources/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import { sinks } from '../../state/sinks/feature.ts';
import type { Devices, DirectoryMethods } from './api.ts';
import {
  connectExtension,
  devicesOf,
  devicesRef,
  loadDevices,
  secretPutsOf,
  desiredStateExtension,
} from './api/directory.ts';
import { deviceServices } from './api/device-services.ts';
import { toName } from './directory/device-name.ts';
import { reencryptIdleRecords, storeRecordsOfOthers } from './directory/idle-records.ts';
import { createProductDevices } from './products/product-devices.ts';
import { withContracts } from './products/product-sessions.ts';
import { removeDevice } from './remove-device.ts';
import { respondToDevices } from './session/respond-to-devices.ts';

/** The devices of the cluster: their directory, products, protocols and listeners. */
export const devices = defineFeature({
  ...devicesRef,
  needs: [placement],
  uses: [registry, streams, resources, sinks],
  load: () => import('./start.ts'),
  kinds: () => import('./kinds.ts'),
  documents: () => import('./kinds.ts'),
  operations: () => import('./operations.ts'),
  extensions: [
    extend(tenantParts, () => import('./tenant-part.ts')),
    extend(tenantQuotas, () => import('./tenant-quota.ts')),
    extend(desiredStateExtension, () => import('./desired/node-desired-state.ts')),
    extend(connectExtension, () => import('./session/connect-device.ts')),
    extend(deviceServices, () => import('./desired/desired-requests.ts')),
  ],
  api: (host) => createApi(host),
  onRunning: (host) => {
    reencryptIdleRecords(host, devicesOf(host));
    storeRecordsOfOthers(host, () => loadDevices(host));
  },
});

/** Creates `node.devices`. Its methods load and start the directory on first use. */
function createApi(host: FeatureHost): Devices {
  const load = (): Promise<DirectoryMethods> => loadDevices(host);
  const loadConnect = loadOnce(async () =>
    must((await host.loadExtensions(connectExtension))[0], 'the code of sessions'),
  );
  return {
    of: (product) => createProductDevices(host, product),
    ...createLazyMethods(load, ['get', 'list', 'count', 'kick', 'command', 'result', 'cancel', 'read']),
    ...createLazyMethods(load, ['history', 'log', 'rotate', 'rotateProduct']),
    ...createLazyMethods(load, ['want', 'unwant', 'wanted', 'tryPut']),
    put: async (device, entry) => {
      const directory = await load();
      const put = (): ReturnType<Devices['put']> => directory.put(device, entry);
      // A new secret revokes the device's logins. Record that this program's own `put` is running, so that a login hook
      // that renews a secret does not get its own client refused by that revocation.
      return entry?.secrets === undefined ? put() : whileCounted(secretPutsOf(host), toName(device), put);
    },
    remove: (device, options) => removeDevice(host, device, options),
    ...withContracts(host, {
      connect: async (product, id, options) => (await loadConnect())(product, id, options),
      respond: (product, handlers, options) => respondToDevices(host.bus, product, handlers, options),
    }),
    authenticate: async (attempt) => (await load()).authenticate(attempt),
    watch: (options) => iterateLazily(async () => (await load()).watch(options)),
    export: (filter) => iterateLazily(async () => (await load()).export(filter)),
    commandAll: (...args) => iterateLazily(async () => (await load()).commandAll(...args)),
  };
}

/** Runs `work`, and counts it under `name` in `counts` for as long as it runs. */
async function whileCounted<T>(counts: Map<string, number>, name: string, work: () => Promise<T>): Promise<T> {
  counts.set(name, (counts.get(name) ?? 0) + 1);
  try {
    return await work();
  } finally {
    const left = (counts.get(name) ?? 1) - 1;
    if (left === 0) counts.delete(name);
    else counts.set(name, left);
  }
}

/**
 * Returns an iterable that calls `open` on the first `next`. It is not an async generator, which could not be ended
 * while it waits for an item.
 */
function iterateLazily<T>(open: () => Promise<AsyncIterable<T>>): AsyncIterable<T> {
  return closeOnUnsubscribe<AsyncIterable<T>>({
    [Symbol.asyncIterator]: () => {
      let opening: Promise<AsyncIterator<T>> | undefined;
      return {
        next: async () => (await (opening ??= open().then((items) => items[Symbol.asyncIterator]()))).next(),
        return: async () => (await opening)?.return?.() ?? { done: true, value: undefined },
      };
    },
  });
}
