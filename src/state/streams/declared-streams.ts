import type { CancelTimer } from '../../base/clock.js';
import { errorText, withoutCode } from '../../base/errors.js';
import { onGrid } from '../../base/time/grid.js';
import { dataOwnersOf } from '../../host/data-owners.js';
import type { FeatureHost } from '../../host/feature.js';
import type { RunningResource } from '../../host/resource-kind.js';
import type { NodeStreams } from './node-streams.js';

interface DeclaredStream {
  readonly define: () => Promise<unknown>;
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
  }

  /** Starts watching a stream. The result's `trouble` reports why the stream is missing, and `stop` ends the watch. */
  add(name: string, define: DeclaredStream['define']): RunningResource {
    const declared: DeclaredStream = { define };
    this.#byName.set(name, declared);
    this.#cancelTimer ??= onGrid(this.#host.parts.clock, pollIntervalMs, () => {
      for (const one of this.#byName.keys()) void this.#recreateIfMissing(one);
    });
    return {
      trouble: () => (this.#streams.isMissing(name) ? declared.fault : undefined),
      stop: () => {
        this.#byName.delete(name);
        if (this.#byName.size > 0) return;
        this.#cancelTimer?.();
        this.#cancelTimer = undefined;
      },
    };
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
