import type { Unlisten } from '../../base/listeners.ts';
import type { BusEvent } from '../../cluster/bus/api.ts';
import { type RunningBridgeDeps, queueName } from './bridge-parts.ts';
import type { BridgeFile } from './file/read-bridge.ts';
import { mayEndOwnLoop } from './file/read-routes.ts';
import { type Match, toEvent } from './forwards.ts';
import { backHeader, backMark, loopMark, readHops, toOrigin } from './machine/marks.ts';

/**
 * Detects echoes: events that another bridge has received, and that this bridge would only send back to where they came
 * from. `Intake` drops them, so that bridges in opposite directions do not pass a message around in a loop. Two headers
 * reveal an echo:
 * - The *back mark* is a hash of the server and the topic from which the event was received.
 * - The *hops* header has one *loop mark* for each bridge that has forwarded the event. That is a hash of the bridge's
 *   id (`#origin`) and the remote topic.
 */
export class Echoes {
  readonly #deps: RunningBridgeDeps;
  readonly #unlisten: Unlisten;
  /** The id that this bridge uses in loop marks, derived from its first queue. Undefined until it has been fetched. */
  #origin: string | undefined;
  #isFetchingOrigin = false;

  constructor(deps: RunningBridgeDeps) {
    this.#deps = deps;
    this.#unlisten = deps.queues.listen(() => void this.#fetchOrigin());
    void this.#fetchOrigin();
  }

  /**
   * True if sending the event would be an echo. `match` has the forward, the item of the bridge file that has selected
   * the event.
   */
  isEcho(file: BridgeFile, event: BusEvent, match: Match): boolean {
    const back = event.headers[backHeader];
    const hops = readHops(event.headers);
    if (back === undefined && hops.length === 0) return false;
    // A forward with both a condition and a mapping may be a deliberate loop, which its condition ends.
    if (mayEndOwnLoop(match.forward)) return false;
    const topic = findRemoteTopic(event, match);
    if (topic === undefined) return false;
    if (file.serverId !== undefined && back === backMark(file.serverId, topic, event.topic)) return true;
    if (this.#origin === undefined) void this.#fetchOrigin();
    return this.#origin !== undefined && hops.includes(loopMark(this.#origin, topic));
  }

  stop(): void {
    this.#unlisten();
  }

  async #fetchOrigin(): Promise<void> {
    const { queues, name: bridge, logger } = this.#deps;
    const queue = queueName(bridge, 0);
    if (this.#origin !== undefined || this.#isFetchingOrigin || !queues.has(queue)) return;
    this.#isFetchingOrigin = true;
    try {
      const { id } = await (await queues.open(queue)).info();
      if (id !== undefined) this.#origin = toOrigin(id);
    } catch (error) {
      // Without its id, the bridge cannot recognise its own loop marks. Until the next attempt, such a loop only ends
      // when the message has passed the maximum number of bridges.
      logger.debug('a bridge does not know its own mark yet', { bridge, error });
    }
    this.#isFetchingOrigin = false;
  }
}

function findRemoteTopic(event: BusEvent, match: Match): string | undefined {
  try {
    return match.forward.topic(toEvent(event, match, ''));
  } catch {
    // The event is queued anyway. Sending it will cause the same error, and create a dead letter.
    return undefined;
  }
}
