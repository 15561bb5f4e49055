import { CancelSource, type CancelToken } from '../../base/cancel.ts';
import type { Serializer } from '../../base/time/serializer.ts';
import { waitFor, within } from '../../base/time/waiting.ts';
import type { RunningBridgeDeps } from './bridge-parts.ts';
import type { BridgeFile } from './file/read-bridge.ts';

/**
 * Ends the session on the server with index `stale` while `active` is in use. Resolves with true if there was a
 * session.
 */
export type EndSession = (stale: number, active: number, cancel: CancelToken) => Promise<boolean>;

/** Maximum number of connections that a connector opens, one after the other, to end a session. It sets the timeout. */
const connectionsMax = 7;
/** Delay between attempts, in probe intervals. */
const probesBetween = 12;

/**
 * Ends the bridge's sessions on backup servers that it has left. Such a server would keep collecting messages for the
 * bridge, and deliver them as new at the next failover, perhaps days later.
 */
export class StaleSessions {
  readonly #file: BridgeFile;
  readonly #deps: RunningBridgeDeps;
  readonly #endSession: EndSession;
  readonly #serialize: Serializer;
  /**
   * Servers that may still have a session. Initially all, because it is unknown where an earlier process was connected.
   */
  readonly #serversWithSession: Set<number>;
  /** Servers that this process has connected to. The first failure to end a session there is logged as a warning. */
  readonly #used = new Set<number>();

  constructor(file: BridgeFile, deps: RunningBridgeDeps, end: EndSession, serialize: Serializer) {
    this.#file = file;
    this.#deps = deps;
    this.#endSession = end;
    this.#serialize = serialize;
    this.#serversWithSession = new Set(file.servers.keys());
  }

  /**
   * Ends the sessions on all servers that rank below `active`, and retries until its link closes (`cancel`).
   * Higher-ranked servers keep their sessions, because the bridge returns to them for the messages that it has missed.
   */
  async endSessionsBelow(active: number, cancel: CancelToken): Promise<void> {
    this.#serversWithSession.add(active);
    this.#used.add(active);
    const listStale = (): readonly number[] => [...this.#serversWithSession].filter((server) => server > active);
    while (!cancel.cancelled) {
      await this.#tryEach(listStale(), active, cancel);
      if (listStale().length === 0) return;
      await waitFor(this.#deps.clock, probesBetween * this.#file.failover.probeMs, (end) => cancel.listen(end));
    }
  }

  async #tryEach(servers: readonly number[], active: number, link: CancelToken): Promise<void> {
    for (const server of servers) {
      await this.#serialize(async () => (link.cancelled ? undefined : this.#tryEndSession(server, active, link)));
    }
  }

  async #tryEndSession(stale: number, active: number, link: CancelToken): Promise<void> {
    const { clock, logger, name: bridge } = this.#deps;
    const { servers, connectTimeoutMs, secrets } = this.#file;
    const logFields = { bridge, server: servers[stale]?.label };
    const cancel = new CancelSource();
    const unlisten = link.listen(() => cancel.cancel());
    try {
      const hadSession = await within(
        clock,
        connectionsMax * connectTimeoutMs,
        this.#endSession(stale, active, cancel),
      );
      if (!link.cancelled) this.#serversWithSession.delete(stale);
      if (hadSession) logger.info('a bridge has ended its session at a backup server', logFields);
    } catch (error) {
      // A backup that is down and was not in use is not worth a warning.
      const level = !link.cancelled && this.#used.delete(stale) ? 'warn' : 'debug';
      logger[level]('a bridge cannot end its session at a backup server, and retries; old messages wait there', {
        ...logFields,
        error: secrets.describe(error),
      });
    }
    unlisten();
    cancel.cancel();
  }
}
