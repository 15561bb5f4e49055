import { singleAttempt } from '../../cluster/rpc/machine/retry-policy.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { shuffle } from '../../base/random.ts';
import { retryWhile } from '../../base/time/retry.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { callWire, nodesOf } from '../../host/operations/call-nodes.ts';
import { refToName } from '../devices/api/device-names.ts';
import type { DeviceMessage, DeviceRef } from '../devices/api/device.ts';
import { rolloutHooksOf } from '../devices/api/message-hold.ts';
import { dialects, type FirmwareDialect } from './firmware-dialects.ts';
import type { Progress } from './machine/firmware-status.ts';
import type { RolloutSettings } from './machine/rollout-head.ts';
import type { RolloutLeader } from './rollout-leader.ts';
import { memberWires, rolloutService } from './wires.ts';

export interface TrackerDeps {
  readonly host: FeatureHost;
  readonly count: (event: string) => void;
  /** The leader, if it is on this node and ready. */
  readonly findLeader: () => RolloutLeader | undefined;
  readonly stopped: AbortSignal;
}

const [waitMs, callTimeoutMs, retryMs] = [20_000, 2000, 500];
/** Number of other nodes to which each attempt sends the progress. */
const fanOut = 2;

/**
 * Delays the acknowledgement of a device's firmware progress message until the progress would survive a failure of this
 * node: another node has cached it, or the leader of the rollouts has stored it in the registry. A device does not
 * resend an acknowledged message, so the next leader would otherwise assume that the device never got its update order.
 */
export class ProgressTracker {
  readonly #deps: TrackerDeps;
  readonly #dialects = new Map<string, Set<FirmwareDialect>>();

  constructor(deps: TrackerDeps) {
    this.#deps = deps;
  }

  /**
   * Installs the hook that the device gateways of this node call before they acknowledge a message. `documents` are all
   * rollouts of the cluster. If there are none, the hook is removed.
   */
  configure(documents: Iterable<RolloutSettings>): void {
    const byProduct = this.#dialects;
    byProduct.clear();
    for (const { product, protocol } of documents) {
      byProduct.set(product, (byProduct.get(product) ?? new Set()).add(dialects[protocol]));
    }
    rolloutHooksOf(this.#deps.host).storeProgress =
      byProduct.size === 0 ? undefined : (device, message) => this.#storeBeforeAck(device, message);
  }

  /** Returns `undefined` for a message without progress. Otherwise resolves with whether the progress was stored. */
  #storeBeforeAck(device: DeviceRef, message: DeviceMessage): Promise<boolean> | undefined {
    const productDialects = this.#dialects.get(device.product);
    if (productDialects === undefined) return undefined;
    for (const dialect of productDialects) {
      const progress = findProgress(dialect, message);
      if (progress !== undefined) return this.#store(refToName(device), withoutUndefined(progress));
    }
    return undefined;
  }

  async #store(device: string, progress: Progress): Promise<boolean> {
    const { host, count, stopped } = this.#deps;
    const { clock, logger } = host.parts;
    const endAt = clock.now() + waitMs;
    const shouldRetry = (): boolean => !stopped.aborted && clock.now() < endAt;
    const onRetry = (error: unknown): void =>
      logger.debug('the progress of a device is not kept yet', { device, error });
    const plan = { budget: 'rollouts', pause: retryMs, isWanted: shouldRetry, onRetry };
    if (await retryWhile(clock, plan, () => this.#tryToStore(device, progress))) return true;
    count('progress-unkept');
    return false;
  }

  /**
   * Resolves when any other node, or the leader on this node, has stored the progress. Rejects if all fail or there is
   * none.
   */
  async #tryToStore(device: string, progress: Progress): Promise<true> {
    const { host, findLeader } = this.#deps;
    const others = nodesOf(host.rpc, rolloutService).filter((node) => node !== host.name);
    shuffle(host.parts.random, others);
    const storeAt = (node: string): Promise<unknown> =>
      callWire(host.rpc, memberWires.keep, { device, progress }, { node, timeoutMs: callTimeoutMs, ...singleAttempt });
    const leader = findLeader();
    const attempts = [
      ...others.slice(0, fanOut).map(storeAt),
      ...(leader ? [leader.storeProgress(device, progress)] : []),
    ];
    await Promise.any(attempts);
    return true;
  }
}

function findProgress({ events, progress }: FirmwareDialect, message: DeviceMessage): Progress | undefined {
  if (message.kind === 'report') return progress?.read(message.properties);
  if (message.kind !== 'event' || !Object.hasOwn(events, message.event)) return undefined;
  return events[message.event]?.(message.data).progress;
}
