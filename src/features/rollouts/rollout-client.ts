import { closableGenerator, readUntil } from '../../base/closable-items.ts';
import { ClusterError } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { devicesOptions, retryOptions, watchOptions } from './method-options.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { callWire, follow, nodesOf } from '../../host/operations/call-nodes.ts';
import type { Wire, WireInput, WireOutput } from '../../host/operations/wire.ts';
import { checkUsable } from '../../host/running-node.ts';
import { registry } from '../../state/registry/feature.ts';
import { resources } from '../../state/resources/feature.ts';
import type { Rollouts } from './api.ts';
import { rolloutsRef } from './rollouts-ref.ts';
import { leaderWaitMs, rolloutService, wires } from './wires.ts';

/** Implements `node.rollouts`. It does not start the feature in a cluster without rollouts. */
export function createRolloutClient(host: FeatureHost): Rollouts {
  const isUsed = async (): Promise<boolean> => {
    checkUsable(host);
    if (!host.api(registry).isPresent) return false;
    return nodesOf(host.rpc, rolloutService).length > 0 || (await host.api(resources).get('rollout')).length > 0;
  };
  const start = async (): Promise<void> => {
    if (!(await isUsed())) throw new ClusterError('not-found', rolloutService.absent.text, { ran: false });
    await host.use(rolloutsRef);
  };
  const call = async <W extends Wire>(wire: W, input: WireInput<W>): Promise<WireOutput<W>> => {
    await start();
    return callWire(host.rpc, wire, input, { node: host.name, timeoutMs: leaderWaitMs });
  };
  return {
    list: async () => ((await isUsed()) ? call(wires.list, undefined) : []),
    status: (name) => call(wires.status, { name }),
    devices: async (name, query) => call(wires.devices, { ...devicesOptions.read('rollouts.devices', query), name }),
    pause: (name) => call(wires.pause, { name }),
    resume: (name) => call(wires.resume, { name }),
    cancel: (name) => call(wires.cancel, { name }),
    retry: async (name, options) => call(wires.retry, { ...retryOptions.read('rollouts.retry', options), name }),
    watch: (name, given) =>
      closableGenerator(async function* (closed) {
        const { signal } = watchOptions.read('rollouts.watch', given);
        await start();
        const options = withoutUndefined({ node: host.name, signal });
        yield* readUntil(closed, follow(host.rpc, wires.watch, { name }, options));
      }),
  };
}
