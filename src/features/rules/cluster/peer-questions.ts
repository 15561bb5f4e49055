import type { Subscription } from 'rxjs';
import { outsideCalls } from '../../../cluster/rpc/call-scope.js';
import { call, defineService } from '../../../cluster/rpc/contract.js';
import type { ServiceClient } from '../../../cluster/rpc/service-types.js';
import type { Unlisten } from '../../../base/listeners.js';
import { AdaptiveTimeout } from '../../../base/time/adaptive-timeout.js';
import type { HostNode } from '../../../host/host-node.js';
import type { Placement } from '../../../state/placement/api.js';
import type { ChangeAnswer } from '../state/change-questions.js';
import type { RuleQuestions } from '../state/rule-host.js';

/** Nodes of earlier releases do not have this service. */
const changesContract = defineService('scalebus.rule-changes', {
  version: '1.0.0',
  methods: {
    /** Returns which of these events would not change the state. */
    judge: call<{ readonly role: string; readonly events: Uint8Array }, ChangeAnswer>(),
  },
});

/**
 * Base timeout of a query. An owner responds immediately. If it is only busy, a shorter timeout would add to its load,
 * because the events are then forwarded to it.
 */
const answerMs = 1000;

/** Transports the queries of `ChangeQuestions` to the owner of a key, which may be this node or another. */
export class PeerQuestions implements RuleQuestions {
  readonly #node: HostNode;
  readonly #placement: Placement;
  readonly #timeout: AdaptiveTimeout;
  readonly #answering = new Set<string>();
  readonly #subscription: Subscription;
  readonly #client: ServiceClient<typeof changesContract.methods>;
  readonly #roles = new Map<string, (events: Uint8Array) => ChangeAnswer>();

  constructor(node: HostNode, placement: Placement) {
    const { rpc } = node;
    this.#node = node;
    this.#placement = placement;
    this.#timeout = new AdaptiveTimeout(node.parts.clock, answerMs);
    this.#client = rpc.client(changesContract);
    rpc.register(changesContract, { judge: ({ role, events }) => this.#answer(role, events) }, { id: 'node' });
    this.#subscription = rpc.instances$(changesContract).subscribe(({ kind, instance }) => {
      if (kind === 'added') this.#answering.add(instance.node);
      else this.#answering.delete(instance.node);
    });
  }

  stop(): void {
    this.#subscription.unsubscribe();
    this.#answering.clear();
  }

  serve(role: string, answer: (events: Uint8Array) => ChangeAnswer): Unlisten {
    this.#roles.set(role, answer);
    return () => void (this.#roles.get(role) === answer && this.#roles.delete(role));
  }

  findOwner(role: string, key: string): string | undefined {
    const owner = this.#placement.findOwner?.(role, key);
    return owner !== undefined && this.#answering.has(owner) ? owner : undefined;
  }

  async query(owner: string, role: string, events: Uint8Array): Promise<ChangeAnswer> {
    try {
      if (owner === this.#node.name) return this.#answer(role, events);
      const sentMs = this.#node.parts.clock.now();
      const options = { node: owner, timeoutMs: this.#timeout.at(sentMs) };
      const answer = await outsideCalls(() => this.#client.judge({ role, events }, options));
      this.#timeout.recordResponse(sentMs);
      return answer;
    } catch (error) {
      this.#node.parts.logger.debug('the owner of a key did not answer, so its events are forwarded', { owner, error });
      return [];
    }
  }

  #answer(role: string, events: Uint8Array): ChangeAnswer {
    return this.#roles.get(role)?.(events) ?? [];
  }
}
