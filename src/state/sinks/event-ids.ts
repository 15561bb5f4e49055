import { textToBytes } from '../../base/text.js';
import type { NodeEnvironment } from '../../host/environment.js';
import { bytesToHex } from '../../io/storage/machine/log-id.js';

/** The ids by which sinks know an event that comes again. */
export class EventIds {
  readonly #prefix: string;
  readonly #secrets: NodeEnvironment['secrets'];
  #count = 0;

  /** `life` differs for each start of each node. */
  constructor(life: string, secrets: NodeEnvironment['secrets']) {
    this.#prefix = `${life}-`;
    this.#secrets = secrets;
  }

  /**
   * Without a given id, it counts. A given one is hashed with the cluster's salt, because bridges pass ids to external servers, where those of two
   * clusters with equal device names would collide.
   */
  create(topic: string, given: string | undefined, salt = ''): string {
    if (given === undefined) return this.#prefix + (this.#count += 1).toString(36);
    return bytesToHex(this.#secrets.hmac(textToBytes(salt), textToBytes(`${topic}\n${given}`)), 0, 12);
  }

  /** True if the id is from the counter of this node. Then no other node can send the event. */
  isOwn(id: string): boolean {
    return id.startsWith(this.#prefix);
  }
}
