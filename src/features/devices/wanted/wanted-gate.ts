import { ClusterError } from '../../../base/errors.js';
import { endsInTime } from '../../../base/time/waiting.js';
import type { WantedValues, WantOptions } from '../api.js';
import { type DirectoryContext, reportRetry } from '../directory/directory-context.js';

/** The placement role that has the wishes for products and labels. A cluster that has never wanted anything does not have it. */
export const wishRole = 'wanted-state';

/** Desired state on a node that has loaded it. */
export interface RunningWanted {
  /** Resolves when the wishes were read for the first time. It never rejects. */
  readonly known: Promise<void>;
  want(target: unknown, values: unknown, options: WantOptions): Promise<WantedValues>;
  unwant(target: unknown): Promise<boolean>;
  /** Without a target, those of the products and labels of this tenant. */
  list(target: unknown, tenant: string | undefined): Promise<readonly WantedValues[]>;
  /** Reads the wishes again. */
  refresh(): Promise<void>;
  onMembersChanged(): void;
  stop(): void;
}

/** Questions wait this long after a start for the wishes. */
const startMs = 5000;

/** Loads desired state when this node or another one first uses it. */
export class WantedGate {
  readonly #context: DirectoryContext;
  readonly #load: () => Promise<() => RunningWanted>;
  #opening: Promise<RunningWanted> | undefined;
  #running: RunningWanted | undefined;
  #starting: Promise<unknown> | undefined;
  #isKnown = false;
  #isStopped = false;

  constructor(context: DirectoryContext, load: () => Promise<() => RunningWanted>) {
    this.#context = context;
    this.#load = load;
  }

  /** False while the cluster has never wanted anything. */
  get isOpen(): boolean {
    return this.#opening !== undefined;
  }

  /** The cluster has wishes, and this node has not read them yet. */
  get isBehind(): boolean {
    return this.isOpen && !this.#isKnown;
  }

  /** While it is there, an answer about devices should wait for it. It never rejects. */
  get starting(): Promise<unknown> | undefined {
    return this.#starting;
  }

  open(): Promise<RunningWanted> {
    if (this.#opening !== undefined) return this.#opening;
    this.#opening = this.#start();
    const known = this.#opening
      .then((running) => running.known)
      .then(() => (this.#isKnown = true))
      .catch((error: unknown) => reportRetry(this.#context, error));
    this.#starting = endsInTime(this.#context.clock, startMs, known).then(() => (this.#starting = undefined));
    return this.#opening;
  }

  onMembersChanged(): void {
    this.#running?.onMembersChanged();
  }

  stop(): void {
    this.#isStopped = true;
    this.#running?.stop();
  }

  async #start(): Promise<RunningWanted> {
    const start = await this.#load();
    if (this.#isStopped) throw new ClusterError('unavailable', 'the node stops');
    this.#running = start();
    return this.#running;
  }
}

/** The error of a question that needs the wishes before a node has read them. */
export function wishesOutOfReach(): ClusterError {
  return new ClusterError('unavailable', 'the desired values are out of reach at the moment');
}
