import { retriedByCaller } from '../../cluster/rpc/machine/retry-policy.ts';
import type { CallContext, ServiceHandlers } from '../../cluster/rpc/service-types.ts';
import type { Resolved } from '../../config/field.ts';
import { fields, list, text } from '../../config/kinds.ts';
import { read } from '../../config/read.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { ClusterError, mayHaveRun } from '../../base/errors.ts';
import { isFailover } from '../../base/failures.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { retryPauseMs } from '../../base/time/retry.ts';
import { sleep, waitUntil } from '../../base/time/waiting.ts';
import { devicesOptions, retryOptions } from './method-options.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { callWire, nodesOf } from '../../host/operations/call-nodes.ts';
import type { Wire, WireInput, WireOutput } from '../../host/operations/wire.ts';
import { resources } from '../../state/resources/feature.ts';
import type { RolloutStatus } from './api.ts';
import type { NodeRollouts } from './node-rollouts.ts';
import {
  type RolloutRequest,
  leaderWaitMs,
  memberWires,
  type rolloutContract,
  rolloutService,
  wires,
} from './wires.ts';

/** The running leader and its request handlers, which exist only on the node that currently leads. */
type Term = NonNullable<NodeRollouts['term']>;
type Call = Pick<CallContext, 'headers' | 'signal'>;

/** Marks a call that another node has forwarded, so that it is not forwarded again. */
const forwardedHeader = 'scalebus-passed';
const [retryIntervalMs, watchIntervalMs] = [100, 500];
/** How long a device's request for its order waits for a leader. It is short, because the device is waiting. */
const orderWaitMs = 5000;
/** Maximum wait for the leader to start a document that is already in the registry. */
const documentWaitMs = 3000;

const scopeFields = { scope: list(text({ min: 0 }), { max: 1000 }) };
const rolloutFields = { ...scopeFields, name: text({ required: true, max: 300 }) };
const inputs = {
  list: fields(scopeFields),
  named: fields(rolloutFields),
  devices: fields({ ...rolloutFields, ...devicesOptions.shape }),
  retry: fields({ ...rolloutFields, ...retryOptions.shape }),
};

/**
 * The handlers of the service for firmware rollouts on any node. One elected node, the leader, runs all rollouts, so
 * the handlers forward calls to it, and wait while there is none. Only `heard` and `keep` stay local: they read and
 * write this node's cache of the progress that devices have reported.
 */
export function rolloutHandlers(
  host: FeatureHost,
  rollouts: NodeRollouts,
): ServiceHandlers<typeof rolloutContract.methods> {
  const route = new LeaderRoute(host, rollouts);
  const status = (rawInput: unknown, call: Call): Promise<RolloutStatus> =>
    route.runForRollout(wires.status, check(inputs.named, rawInput), call, ({ handlers }, input) =>
      handlers.status(input),
    );
  const control = (action: 'pause' | 'resume' | 'cancel') => async (rawInput: unknown, call: Call) =>
    route.runForRollout(wires[action], check(inputs.named, rawInput), call, ({ handlers }, input) =>
      handlers.control(action, input),
    );
  return {
    list: async (rawInput, call) =>
      route.run(wires.list, check(inputs.list, rawInput ?? {}), call, ({ handlers }, input) =>
        handlers.list(input ?? {}),
      ),
    status: async (rawInput, call) => status(rawInput, call),
    devices: async (rawInput, call) =>
      route.runForRollout(wires.devices, check(inputs.devices, rawInput), call, ({ handlers }, input) =>
        handlers.devices(input),
      ),
    pause: control('pause'),
    resume: control('resume'),
    cancel: control('cancel'),
    retry: async (rawInput, call) =>
      route.runForRollout(wires.retry, check(inputs.retry, rawInput), call, ({ handlers }, input) =>
        handlers.retry(input),
      ),
    async *watch(rawInput, call) {
      for (let last = ''; !call.signal.aborted; await sleep(host.parts.clock, watchIntervalMs)) {
        const current = await status(rawInput, call);
        // Yield only a status that differs from the previous one.
        if (last !== (last = JSON.stringify(current))) yield current;
        if (current.state !== 'running' && current.state !== 'paused') return;
      }
    },
    order: (rawInput, call) =>
      route.run(
        memberWires.order,
        rawInput,
        call,
        async ({ leader }, { device }) => (await leader.pullOrder(device)) ?? null,
      ),
    isUpdating: (rawInput, call) =>
      route.run(memberWires.isUpdating, rawInput, call, ({ leader }, { device }) => leader.isUpdating(device)),
    heard: ({ device }) => rollouts.statusCache.find(device),
    keep: ({ device, progress }) => {
      rollouts.statusCache.storeProgress(device, progress);
      return null;
    },
  };
}

function check<Input extends (typeof inputs)[keyof typeof inputs]>(field: Input, rawInput: unknown): Resolved<Input> {
  return read(field, typeof rawInput === 'object' && rawInput !== null ? withoutUndefined(rawInput) : rawInput);
}

type LocalHandler<W extends Wire> = (term: Term, input: WireInput<W>) => WireOutput<W> | Promise<WireOutput<W>>;

/** Runs a call locally if this node is the leader. Otherwise forwards it, and retries through a failover. */
class LeaderRoute {
  readonly #host: FeatureHost;
  readonly #rollouts: NodeRollouts;
  /** For each rollout name, the last document revision that a call has waited for. */
  readonly #awaited = new BoundedMap<string, number>(1000);

  constructor(host: FeatureHost, rollouts: NodeRollouts) {
    this.#host = host;
    this.#rollouts = rollouts;
  }

  /**
   * Like `run`, for a call about one rollout. It first waits for the leader to load the current document, so that a
   * call directly after `apply` sees it.
   */
  runForRollout<W extends Wire>(
    wire: W,
    input: WireInput<W> & RolloutRequest,
    call: Call,
    local: LocalHandler<W>,
  ): Promise<WireOutput<W>> {
    return this.run(wire, input, call, async (term) => {
      await this.#awaitDocument(term, input.name);
      return local(term, input);
    });
  }

  async run<W extends Wire>(
    wire: W,
    input: WireInput<W>,
    { headers, signal }: Call,
    local: LocalHandler<W>,
  ): Promise<WireOutput<W>> {
    const { parts, rpc, name } = this.#host;
    // Stop two seconds before the caller's timeout, so that it gets this error instead.
    const endAt = parts.clock.now() + (wire.name === 'order' ? orderWaitMs : leaderWaitMs - 2000);
    let cause: unknown;
    for (;;) {
      // If the leader is unknown, default to this node's name. Nothing is forwarded then, and the loop just waits.
      const { term, leaderName: leaderNode = name } = this.#rollouts;
      if (term !== undefined) return local(term, input);
      const timeoutMs = Math.floor(endAt - parts.clock.now());
      if (forwardedHeader in headers || timeoutMs <= 0 || signal.aborted) {
        throw new ClusterError('unavailable', 'no node leads the rollouts now: check the registry', {
          ran: false,
          cause,
        });
      }
      try {
        const isReachable = leaderNode !== name && nodesOf(rpc, rolloutService).includes(leaderNode);
        const options = {
          node: leaderNode,
          timeoutMs,
          headers: { [forwardedHeader]: name },
          [retriedByCaller]: isFailover,
        };
        if (isReachable) return await callWire(rpc, wire, input, options);
      } catch (error) {
        if (!mayRetry(wire, ClusterError.from(error, 'internal'))) throw error;
        cause = error;
      }
      await sleep(parts.clock, retryPauseMs(parts.clock, { budget: 'rollouts', pause: retryIntervalMs }, cause));
    }
  }

  async #awaitDocument({ leader }: Term, name: string): Promise<void> {
    const { clock } = this.#host.parts;
    const [info] = await this.#host.api(resources).get(`rollout/${name}`);
    const hasRevision = (): boolean =>
      leader.rollouts.find(({ settings }) => settings.name === name)?.settings.revision === info?.revision;
    // Editing only a comment in the document creates a new revision, but does not notify the leader, which keeps the
    // old one. So that not every call waits in vain, wait only once for each revision.
    if (hasRevision() || (info !== undefined && this.#awaited.get(name) === info.revision)) return;
    await waitUntil(clock, documentWaitMs, hasRevision, (listener) => leader.onStep(listener));
    if (info !== undefined) this.#awaited.set(name, info.revision);
  }
}

/**
 * Whether a forwarded call may be sent again. `retry` and `resume` are not idempotent, so they are repeated only if
 * they cannot have run.
 */
function mayRetry({ name }: Wire, error: ClusterError): boolean {
  if (error.code === 'unavailable') return true;
  const isLost = isFailover(error) || error.code === 'stopped';
  return isLost && (!mayHaveRun(error) || (name !== 'retry' && name !== 'resume'));
}
