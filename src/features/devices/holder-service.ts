import { call, defineService } from '../../cluster/rpc/contract.js';
import type { RpcManager } from '../../cluster/rpc/rpc-manager.js';
import { withoutUndefined } from '../../core/option-checks.js';
import type { Activity } from './directory/activity.js';
import type { Order } from './directory/device-record.js';
import type { Eviction, Holders } from './directory/directory-calls.js';
import type { GatewayHost } from './directory/gateway-host.js';
import type { DeviceCommandOutcome } from './api.js';
import { cancelOf } from '../../cluster/rpc/cancel-of.js';
import type { HostNode } from '../../host/host-node.js';

const holderContract = defineService('scalebus.device-holder', {
  version: '1.0.0',
  methods: {
    command: call<{ readonly name: string; readonly order: Order }, DeviceCommandOutcome | undefined>(),
    evict: call<Eviction, boolean>(),
    activity: call<string, Activity>(),
    has: call<string, boolean>(),
  },
});

/** Time for a node to answer from its memory. */
const answerMs = 1000;

/** Lets other nodes reach the devices of this one. */
export function serveHolder(rpc: RpcManager, host: GatewayHost): void {
  const { held } = host;
  rpc.register(
    holderContract,
    {
      command: ({ name, order }, context) => host.command(name, order, cancelOf(context)),
      evict: (eviction) => held.evict(eviction),
      activity: (name) => held.outbox.activityOf(name),
      has: (name) => held.find(name) !== undefined,
    },
    { id: 'node' },
  );
}

/** Calls the nodes that have devices. */
export function createHolders({ rpc, bus }: Pick<HostNode, 'rpc' | 'bus'>): Holders {
  const client = rpc.client(holderContract);
  return {
    // The device's node ends the wait, so that a silent device is not mistaken for a silent node.
    command: (node, name, order, signal) =>
      client.command({ name, order }, withoutUndefined({ node, signal, timeoutMs: order.timeoutMs + 2 * answerMs })),
    evict: (node, eviction) => client.evict(eviction, { node }),
    activity: (node, name) => client.activity(name, { node, timeoutMs: answerMs }),
    hasOldResponder: (topic) => {
      const holders = new Set(rpc.instances(holderContract).map(({ node }) => node));
      return bus.explain(topic).responders.some(({ node }) => !holders.has(node));
    },
    find: (name) =>
      new Promise((resolve) => {
        const asked = rpc.instances(holderContract).map(async ({ node }) => {
          if (await client.has(name, { node, timeoutMs: answerMs })) resolve(node);
        });
        // A node that does not answer could not send a command either.
        void Promise.allSettled(asked).then(() => resolve(undefined));
      }),
  };
}
