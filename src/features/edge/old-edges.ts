import { after } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { upgradeAdvice } from '../../cluster/link/old-peers.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { type Concern, healthOf } from '../../host/node-health.ts';
import type { FromEdge } from './edge-contract.ts';
import { clockRequestMs } from './outbox/hub-clock.ts';

/** What a live link does once the release of its edge is known. At most one of them is called. */
interface Verdicts {
  readonly onAccepted: () => void;
  readonly onRefused: (error: ClusterError) => void;
}

/** The check of one live link. */
export interface ReleaseCheck {
  /** Inspects a message of the edge. Returns false if the edge is refused, and the message must be ignored. */
  readonly admits: (message: FromEdge) => boolean;
  readonly stop: () => void;
}

/** An edge that cannot send its status still requests the hub's clock, so it proves its release within this time. */
const proofMsMax = 2 * clockRequestMs;
/** How long a refusal is reported. An edge that still retries on this node is refused again before that. */
const refusalMs = 2 * proofMsMax;

/**
 * Refuses the live links of edges from before 0.4.0. Their handshake and their calls look like those of later ones.
 * Only the live link differs: since 0.4.0, an edge sends its status and clock requests, and its first event has `rules`.
 *
 * The streams of such an edge are still collected. They can come from a node that has no live link, and the hub confirms
 * only the records that it has stored.
 */
export class OldEdges {
  readonly #host: FeatureHost;
  /** The monotonic time of the last refusal, by edge. Only an edge with an account gets an entry. */
  readonly #refusedAt = new Map<string, number>();

  constructor(host: FeatureHost) {
    this.#host = host;
    healthOf(host).addCheck(() => this.#listWarnings(), 'edge');
  }

  /** Whether this node has refused the edge recently, and has not accepted it since. */
  isRefused(edge: string): boolean {
    return this.#host.environment.clock.now() - (this.#refusedAt.get(edge) ?? -Infinity) < refusalMs;
  }

  /** Starts the check of a new live link. */
  check(edge: string, { onAccepted, onRefused }: Verdicts): ReleaseCheck {
    const { clock, logger } = this.#host.environment;
    let state: 'unknown' | 'accepted' | 'refused' = 'unknown';
    const accept = (): void => {
      state = 'accepted';
      stop();
      this.#refusedAt.delete(edge);
      onAccepted();
    };
    const refuse = (): void => {
      state = 'refused';
      stop();
      if (!this.isRefused(edge)) {
        logger.error(`an edge was refused, because it is older than 0.4.0: ${upgradeAdvice}`, { edge });
      }
      this.#refusedAt.set(edge, clock.now());
      onRefused(new ClusterError('incompatible', `edge ${edge} is older than 0.4.0: ${upgradeAdvice}`));
    };
    const stop = clock.setTimer(after(clock.now(), proofMsMax), refuse);
    const inspect = (message: FromEdge): void => {
      if (message.kind === 'event' && message.rules === undefined) refuse();
      else if (message.kind === 'event' || message.kind === 'status' || message.kind === 'clock') accept();
    };
    return {
      admits: (message) => {
        if (state === 'unknown') inspect(message);
        return state !== 'refused';
      },
      stop,
    };
  }

  #listWarnings(): readonly Concern[] {
    return [...this.#refusedAt.keys()]
      .filter((edge) => this.isRefused(edge))
      .map((edge) => ({
        kind: 'stopped',
        subject: `release of edge ${edge}`,
        message: 'The edge is older than 0.4.0, so its events and requests are refused.',
        remedy: 'Upgrade it to 0.4.0 first. It then connects automatically.',
      }));
  }
}
