import type { Subscription } from 'rxjs';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import { call, defineService } from '../../../cluster/rpc/contract.ts';
import type { ServiceClient } from '../../../cluster/rpc/service-types.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { AdaptiveTimeout } from '../../../base/time/adaptive-timeout.ts';
import type { HostNode } from '../../../host/host-node.ts';
import type { Placement } from '../../../state/placement/api.ts';
import type { ChangeQueryResult } from '../state/change-queries.ts';
import type { RuleQueries } from '../state/rule-host.ts';

const changesContract = defineService('scalebus.rule-changes', {
  version: '1.0.0',
  methods: {
    /** Returns for each encoded event its outcome if it would not change the state, and otherwise `null`. */
    judge: call<{ readonly role: string; readonly events: Uint8Array }, ChangeQueryResult>(),
  },
});

/**
 * Base timeout of a query. An owner responds immediately. If it is only busy, a shorter timeout would add to its load,
 * because the events are then forwarded to it.
 */
const responseTimeoutMs = 1000;

/**
 * The RPC transport of `ChangeQueries`, which avoids replicated writes for the events that do not change a rule's
 * state, such as a normal reading for an inactive alarm. Before an event is forwarded, the node that owns its key is
 * queried. That may be this node.
 *
 * `role` is the name under which the state of one rule is stored. An empty result is always safe, because all events
 * are then forwarded.
 */
export class PeerQueries implements RuleQueries {
  readonly #node: HostNode;
  readonly #placement: Placement;
  readonly #timeout: AdaptiveTimeout;
  readonly #servingNodes = new Set<string>();
  readonly #subscription: Subscription;
  readonly #client: ServiceClient<typeof changesContract.methods>;
  readonly #roles = new Map<string, (events: Uint8Array) => ChangeQueryResult>();

  constructor(node: HostNode, placement: Placement) {
    const { rpc } = node;
    this.#node = node;
    this.#placement = placement;
    this.#timeout = new AdaptiveTimeout(node.parts.clock, responseTimeoutMs);
    this.#client = rpc.client(changesContract);
    rpc.register(changesContract, { judge: ({ role, events }) => this.#respond(role, events) }, { id: 'node' });
    this.#subscription = rpc.instances$(changesContract).subscribe(({ kind, instance }) => {
      if (kind === 'added') this.#servingNodes.add(instance.node);
      else this.#servingNodes.delete(instance.node);
    });
  }

  stop(): void {
    this.#subscription.unsubscribe();
    this.#servingNodes.clear();
  }

  serve(role: string, reply: (events: Uint8Array) => ChangeQueryResult): Unlisten {
    this.#roles.set(role, reply);
    return () => {
      if (this.#roles.get(role) === reply) this.#roles.delete(role);
    };
  }

  findOwner(role: string, key: string): string | undefined {
    const owner = this.#placement.findOwner?.(role, key);
    return owner !== undefined && this.#servingNodes.has(owner) ? owner : undefined;
  }

  async query(owner: string, role: string, events: Uint8Array): Promise<ChangeQueryResult> {
    try {
      if (owner === this.#node.name) return this.#respond(role, events);
      const sentMs = this.#node.parts.clock.now();
      const options = { node: owner, timeoutMs: this.#timeout.at(sentMs) };
      const reply = await outsideCalls(() => this.#client.judge({ role, events }, options));
      this.#timeout.recordResponse(sentMs);
      return reply;
    } catch (error) {
      this.#node.parts.logger.debug('the owner of a key did not respond, so its events are forwarded', {
        owner,
        error,
      });
      return [];
    }
  }

  #respond(role: string, events: Uint8Array): ChangeQueryResult {
    return this.#roles.get(role)?.(events) ?? [];
  }
}
