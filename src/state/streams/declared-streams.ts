import type { CancelTimer } from '../../base/clock.ts';
import { errorText, withoutCode } from '../../base/errors.ts';
import { onGrid } from '../../base/time/grid.ts';
import { dataOwnersOf } from '../../host/data-owners.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { RunningResource } from '../../host/resource-kind.ts';
import { formatValue } from './definition.ts';
import type { NodeStreams } from './node-streams.ts';
import { partitionOf } from './replication-settings.ts';
import type { StreamPlace } from './stream-directory.ts';

interface DeclaredStream {
  readonly define: () => Promise<unknown>;
  /** The last known leader and definition of the stream, or of each partition. */
  readonly places: Map<string, StreamPlace>;
  onReverted?: () => void;
  /** The recreation in progress, if any. */
  recreation?: Promise<void> | undefined;
  /** Why the last recreation failed. */
  fault?: string | undefined;
}

/**
 * Interval of the check for removed streams. Polling is needed, because the node's directory of streams does not notify
 * when it drops one.
 */
const pollIntervalMs = 1000;

/**
 * Keeps the streams that `stream` resources declare in existence. If somebody removes such a stream while its resource
 * still exists, this class defines it again, empty. The resource kind `stream` calls `add` for each resource that it
 * starts.
 *
 * A leader announces a new definition before its followers have stored it, so a failover can bring back the old one
 * after the resource has become ready. This class then has the resource applied again.
 */
export class DeclaredStreams {
  readonly #host: FeatureHost;
  readonly #streams: NodeStreams;
  readonly #byName = new Map<string, DeclaredStream>();
  #cancelTimer: CancelTimer | undefined;

  constructor(host: FeatureHost, streams: NodeStreams) {
    this.#host = host;
    this.#streams = streams;
    streams.afterRemoval = async (name) => this.#recreateIfMissing(name);
    const { directory } = streams.parts;
    directory.listen((name) => this.#checkFailover(name));
    // When a node is gone, another claim may win without any change of its own.
    directory.listenToNodes(() => {
      for (const { places } of this.#byName.values()) for (const name of places.keys()) this.#checkFailover(name);
    });
  }

  /** Starts watching a stream. The result's `trouble` reports why the stream is missing, and `stop` ends the watch. */
  add(name: string, define: DeclaredStream['define']): RunningResource {
    const declared: DeclaredStream = { define, places: new Map() };
    for (const one of [name, ...this.#streams.partitions.find(name).map((partition) => partition.name)]) {
      const place = this.#streams.parts.directory.find(one);
      if (place !== undefined) declared.places.set(one, place);
    }
    this.#byName.set(name, declared);
    this.#cancelTimer ??= onGrid(this.#host.parts.clock, pollIntervalMs, () => {
      for (const one of this.#byName.keys()) void this.#recreateIfMissing(one);
    });
    return {
      trouble: () => (this.#streams.isMissing(name) ? declared.fault : undefined),
      onReverted: (listener) => void (declared.onReverted = listener),
      stop: () => {
        this.#byName.delete(name);
        if (this.#byName.size > 0) return;
        this.#cancelTimer?.();
        this.#cancelTimer = undefined;
      },
    };
  }

  /** Ignores a change under the same leader, such as that of a program's `streams.update`. */
  #checkFailover(name: string): void {
    const place = this.#streams.parts.directory.find(name);
    if (place?.present !== true) return;
    const declared = this.#byName.get(partitionOf(place.definition)?.group ?? name);
    const before = declared?.places.get(name);
    declared?.places.set(name, place);
    if (before === undefined || before.home === place.home) return;
    if (formatValue(before.definition) !== formatValue(place.definition)) declared?.onReverted?.();
  }

  #recreateIfMissing(name: string): Promise<void> | undefined {
    const declared = this.#byName.get(name);
    if (declared === undefined || !this.#streams.isMissing(name)) return undefined;
    return (declared.recreation ??= this.#recreate(name, declared).finally(() => (declared.recreation = undefined)));
  }

  async #recreate(name: string, declared: DeclaredStream): Promise<void> {
    try {
      // The resource may have just been deleted together with its stream, so confirm that it still exists.
      if (!(await dataOwnersOf(this.#host).stillExists(`stream/${name}`)) || this.#byName.get(name) !== declared) {
        return;
      }
      await declared.define();
      declared.fault = undefined;
      const text = 'a stream was removed, so its resource has made it again: delete the resource to end it for good';
      this.#host.parts.logger.warn(text, { stream: name });
    } catch (error) {
      declared.fault = `its stream was removed, and cannot be made again yet: ${withoutCode(errorText(error))}`;
    }
  }
}
