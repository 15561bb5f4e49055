import { textToBytes } from '../../base/text.ts';
import type { NodeEnvironment } from '../../host/environment.ts';
import { bytesToHex } from '../../io/storage/machine/log-id.ts';

/**
 * Generates the ids of durably published events. A node retries a delivery with the same id, so the receiving stream,
 * rule or bridge (the *sink*) can drop duplicates.
 */
export class EventIds {
  readonly #prefix: string;
  readonly #secrets: NodeEnvironment['secrets'];
  #count = 0;

  /** `instanceId` must be unique for each start of each node. */
  constructor(instanceId: string, secrets: NodeEnvironment['secrets']) {
    this.#prefix = `${instanceId}-`;
    this.#secrets = secrets;
  }

  /**
   * Returns the id of an event. If the publisher gave no id of its own (`callerId`), it uses a counter. Otherwise it
   * hashes the topic and that id with `salt`, a random string of the cluster. Bridges pass ids to external servers,
   * where the unsalted ids of two clusters with equal device names would collide.
   */
  create(topic: string, callerId: string | undefined, salt = ''): string {
    if (callerId === undefined) return this.#prefix + (this.#count += 1).toString(36);
    return bytesToHex(this.#secrets.hmac(textToBytes(salt), textToBytes(`${topic}\n${callerId}`)), 0, 12);
  }

  /** Returns true if the id came from this node's counter, in which case no other node can send the event. */
  isOwn(id: string): boolean {
    return id.startsWith(this.#prefix);
  }
}
