import { ClusterError } from '../../../base/errors.ts';
import { endsInTime } from '../../../base/time/waiting.ts';
import type { WantedValues, WantOptions } from '../api.ts';
import { type DirectoryContext, reportRetry } from '../directory/directory-context.ts';

/**
 * The name under which the cluster replicates the table with the desired values of products and labels. (Placement, the
 * layer that replicates it, calls such a data set a role.) It does not exist in a cluster that has never used desired
 * state.
 */
export const desiredRole = 'wanted-state';

/** The arguments of `devices.want`, not yet validated. */
export interface DesiredRequest {
  readonly target: unknown;
  readonly values: unknown;
  readonly options: WantOptions;
}

/** Desired state on a node that has loaded it. */
export interface RunningDesiredState {
  /** Resolves when the desired values have been read for the first time. Never rejects. */
  readonly firstRead: Promise<void>;
  setDesired(request: DesiredRequest): Promise<WantedValues>;
  removeDesired(target: unknown): Promise<boolean>;
  /** Lists the desired values of a target or, without a target, of all products and labels of the tenant. */
  list(target: unknown, tenant: string | undefined): Promise<readonly WantedValues[]>;
  /** Reads the desired values of products and labels again. */
  refresh(): Promise<void>;
  onMembersChanged(): void;
  stop(): void;
}

/** Maximum time after a start for which queries wait for the first read of the desired values. */
const firstReadTimeoutMs = 5000;

/**
 * Loads the code for desired state lazily, when this node or another one first uses it. Desired state is the values
 * that the cluster writes to devices until they report them. The device directory calls `open` to start the code, and
 * uses the getters to learn whether its responses can include desired values yet.
 */
export class DesiredStateLoader {
  readonly #context: DirectoryContext;
  readonly #loadCode: () => Promise<() => RunningDesiredState>;
  #opening: Promise<RunningDesiredState> | undefined;
  #running: RunningDesiredState | undefined;
  #firstReadWait: Promise<unknown> | undefined;
  #hasReadValues = false;
  #isStopped = false;

  constructor(context: DirectoryContext, load: () => Promise<() => RunningDesiredState>) {
    this.#context = context;
    this.#loadCode = load;
  }

  /** False as long as the cluster has never used desired state. */
  get isOpen(): boolean {
    return this.#opening !== undefined;
  }

  /** Whether the cluster uses desired state, but this node has not read the desired values yet. */
  get isBehind(): boolean {
    return this.isOpen && !this.#hasReadValues;
  }

  /**
   * Defined until the first read has finished or timed out. Queries about devices should wait for it. Never rejects.
   */
  get starting(): Promise<unknown> | undefined {
    return this.#firstReadWait;
  }

  open(): Promise<RunningDesiredState> {
    if (this.#opening !== undefined) return this.#opening;
    this.#opening = this.#start();
    const firstRead = this.#opening
      .then((running) => running.firstRead)
      .then(() => (this.#hasReadValues = true))
      .catch((error: unknown) => reportRetry(this.#context, error));
    this.#firstReadWait = endsInTime(this.#context.clock, firstReadTimeoutMs, firstRead).then(
      () => (this.#firstReadWait = undefined),
    );
    return this.#opening;
  }

  onMembersChanged(): void {
    this.#running?.onMembersChanged();
  }

  stop(): void {
    this.#isStopped = true;
    this.#running?.stop();
  }

  async #start(): Promise<RunningDesiredState> {
    const start = await this.#loadCode();
    if (this.#isStopped) throw new ClusterError('unavailable', 'the node stops');
    this.#running = start();
    return this.#running;
  }
}

/** Creates the error for a query that needs the desired values before this node has read them. */
export function desiredUnavailableError(): ClusterError {
  return new ClusterError('unavailable', 'the desired values are out of reach at the moment');
}
