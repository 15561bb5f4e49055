/** What a device says about its update. */
export interface Progress {
  readonly state: 'downloading' | 'installing' | 'failed';
  readonly percent?: number | undefined;
  readonly error?: string | undefined;
  /** The order that it is about, if the protocol says so. */
  readonly orderId?: string | undefined;
  readonly version?: string | undefined;
}

/** What a message of a device means for a rollout. */
export interface Sign {
  /** The version that it runs. */
  readonly version?: string | undefined;
  readonly progress?: Progress | undefined;
}

/** Progress that a node has noted earlier. */
export interface NotedProgress extends Progress {
  readonly atMs: number;
}

/** What the cluster knows of a device. */
export interface DeviceFacts {
  readonly isOnline: boolean;
  readonly hasVersion: boolean;
  /** Why it no longer belongs to the rollout. */
  readonly leftBecause?: string | undefined;
  /** The name of a newer rollout whose filter has it. */
  readonly newer?: string | undefined;
  /** The oldest comes first. */
  readonly progress: readonly NotedProgress[];
  /** A node has not said what it has heard. */
  readonly isPartial?: boolean | undefined;
}

/** How the sending of an order ended. `unknown`: it may have arrived. */
export type SendOutcome =
  | { readonly kind: 'taken' | 'unknown' | 'unsent' }
  | { readonly kind: 'refused'; readonly reason: string };

/** What the devices of one protocol do that others do not. */
export interface DeviceHabits {
  /** They ask for each chunk, and may give up a download silently when a request is lost. */
  readonly dropsDownload?: boolean;
  /** After a failure for which they give no reason, they may ask for their order and begin again. */
  readonly retriesItself?: boolean;
}
