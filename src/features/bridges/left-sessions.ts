import { CancelSource, type CancelToken } from '../../base/cancel.js';
import type { Serializer } from '../../base/time/serializer.js';
import { waitFor, within } from '../../base/time/waiting.js';
import type { BridgeParts } from './bridge-parts.js';
import type { BridgeFile } from './file/read-bridge.js';

/** Ends the session at the server `left` while `active` is in use. Resolves with true if there was one. */
export type EndSession = (left: number, active: number, cancel: CancelToken) => Promise<boolean>;

/** So many connections follow each other in one attempt. */
const connectionsMax = 7;
const probesBetween = 12;

/**
 * A backup server goes on collecting messages for a bridge that has left it. At the next failover, days later, they would arrive as new. So
 * those sessions are ended.
 */
export class LeftSessions {
  readonly #file: BridgeFile;
  readonly #parts: BridgeParts;
  readonly #end: EndSession;
  readonly #inTurn: Serializer;
  /** At first all, because nothing says where an earlier process was connected. */
  readonly #open: Set<number>;
  readonly #used = new Set<number>();

  constructor(file: BridgeFile, parts: BridgeParts, end: EndSession, inTurn: Serializer) {
    this.#file = file;
    this.#parts = parts;
    this.#end = end;
    this.#inTurn = inTurn;
    this.#open = new Set(file.servers.keys());
  }

  /** A link is open until `cancel`. Better servers keep their sessions, because the bridge returns to them for what it has missed. */
  async use(active: number, cancel: CancelToken): Promise<void> {
    this.#open.add(active);
    this.#used.add(active);
    const listLeft = (): readonly number[] => [...this.#open].filter((server) => server > active);
    while (!cancel.cancelled) {
      await this.#tryEach(listLeft(), active, cancel);
      if (listLeft().length === 0) return;
      await waitFor(this.#parts.clock, probesBetween * this.#file.failover.probeMs, (end) => cancel.listen(end));
    }
  }

  async #tryEach(servers: readonly number[], active: number, link: CancelToken): Promise<void> {
    for (const server of servers) {
      await this.#inTurn(async () => (link.cancelled ? undefined : this.#try(server, active, link)));
    }
  }

  async #try(left: number, active: number, link: CancelToken): Promise<void> {
    const { clock, logger, name: bridge } = this.#parts;
    const { servers, connectTimeoutMs, secrets } = this.#file;
    const facts = { bridge, server: servers[left]?.label };
    const cancel = new CancelSource();
    const unlisten = link.listen(() => cancel.cancel());
    try {
      const wasThere = await within(clock, connectionsMax * connectTimeoutMs, this.#end(left, active, cancel));
      if (!link.cancelled) this.#open.delete(left);
      if (wasThere) logger.info('a bridge has ended its session at a backup server', facts);
    } catch (error) {
      // A backup that is down and was not in use is not worth a warning.
      const level = !link.cancelled && this.#used.delete(left) ? 'warn' : 'debug';
      logger[level]('a bridge cannot end its session at a backup server, and retries; old messages wait there', {
        ...facts,
        error: secrets.describe(error),
      });
    }
    unlisten();
    cancel.cancel();
  }
}
