import { beginOutsideCalls } from '../../cluster/rpc/call-scope.ts';
import { readField } from '../../base/errors.ts';
import { checkFunction, optionError } from '../../base/option-checks.ts';
import { sendOptions } from './method-options.ts';
import { defineFeature, extend, type FeatureHost } from '../../host/feature.ts';
import { resources } from '../../state/resources/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import { sinks } from '../../state/sinks/feature.ts';
import { broker } from '../broker/feature.ts';
import { bridgeHistory } from '../devices/api/directory.ts';
import { devices } from '../devices/feature.ts';
import type { Bridges } from './api.ts';
import { bridgesRef, loadBridges, customConnectorsOf } from './load-bridges.ts';

/** Bridges to other brokers, databases and webhooks. Their queues are streams. */
export const bridges = defineFeature({
  ...bridgesRef,
  // The features in `needs` start before this one. Those in `uses` start on first use, or only their API is imported.
  needs: [streams],
  uses: [sinks, resources, devices, broker],
  // Stop after the default shutdown stage, because its features may publish events until they have stopped.
  stops: 'storage',
  load: () => import('./start.ts'),
  kinds: () => import('./kinds.ts'),
  documents: () => import('./kinds.ts'),
  operations: () => import('./operations.ts'),
  extensions: [extend(bridgeHistory, () => import('./device-history.ts'))],
  api: createApi,
});

function createApi(host: FeatureHost): Bridges {
  const load = (): ReturnType<typeof loadBridges> => loadBridges(host);
  return {
    start: async (name, fields) => {
      const running = await load();
      // `false` is `isApplied`: this bridge comes from code, not from a resource, which may only read certain secrets.
      const file = await running.read({ name, fields }, false);
      // The bridge outlives any RPC call that starts it, so its timers and sockets must not inherit that call's scope.
      await beginOutsideCalls(() => running.run(file));
    },
    stop: async (name) => (await load()).remove(name, 'ended'),
    // `isKept` is internal. It marks a rule's output that is retried with the same id until the queue has stored it.
    send: async (name, topic, value, { isKept, ...options } = {}) =>
      (await load()).send(name, { topic, value, options: sendOptions.read('bridges.send', options), isKept }),
    list: async (page) => (await load()).peers.list(page),
    info: async (name) => (await load()).peers.info(name),
    pause: async (name) => {
      await (await load()).peers.command(name, 'pause');
    },
    resume: async (name) => {
      await (await load()).peers.command(name, 'resume');
    },
    replay: async (name) => (await load()).peers.command(name, 'replay'),
    skip: async (name) => (await load()).peers.command(name, 'skip'),
    // Registers a custom connector, the code that links a bridge to one kind of external system. The public API and its
    // errors call a connector an "end".
    defineEnd: (type, connector) => {
      if (!/^[a-z][a-z\d-]*$/.test(type)) {
        throw optionError('the type of an end', 'give small letters, digits and "-"', type);
      }
      checkFunction(`configure of the end ${type}`, readField(connector, 'configure'));
      customConnectorsOf(host).set(type, connector);
    },
  };
}
