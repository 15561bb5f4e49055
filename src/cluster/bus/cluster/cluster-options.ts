/** Limits of the bus for each other node. */
export interface ClusterBusOptions {
  /**
   * Most events for one peer that are not acknowledged: on their way, waiting for a reconnect or for a slow link.
   * Further events are dropped; publisher and subscriber both learn of it. From 64 to 1,048,576. @defaultValue 16384
   */
  readonly windowEventsMax?: number;
  /**
   * Most bytes of these events. A larger value survives longer interruptions and needs more memory for each peer. From
   * 64 KiB to 1 GiB. @defaultValue 8 MiB
   */
  readonly windowBytesMax?: number;
  /**
   * Most events that wait for one `block` subscription of a peer. Beyond it, `publish` drops and `publishFrom` waits.
   * From 1 to 1,048,576. @defaultValue 1024
   */
  readonly ownLaneEventsMax?: number;
  /**
   * Most topics without wildcards that this node announces one by one; beyond it, it announces hashes. From 0 to
   * 65,536. @defaultValue 512
   */
  readonly exactRowsMax?: number;
}

/** The options with all defaults applied. */
export interface ResolvedClusterBusOptions {
  readonly windowEventsMax: number;
  readonly windowBytesMax: number;
  readonly ownLaneEventsMax: number;
  readonly exactRowsMax: number;
}

/** Applies the defaults. */
export function resolveClusterBusOptions(options: ClusterBusOptions): ResolvedClusterBusOptions {
  return {
    windowEventsMax: options.windowEventsMax ?? 16_384,
    windowBytesMax: options.windowBytesMax ?? 8 * 1024 * 1024,
    ownLaneEventsMax: options.ownLaneEventsMax ?? 1024,
    exactRowsMax: options.exactRowsMax ?? 512,
  };
}
