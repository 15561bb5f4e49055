import type { ByteReader } from '../../../../base/bytes.js';
import type { Clock } from '../../../../base/clock.js';
import { ClusterError } from '../../../../base/errors.js';
import { bytesToText } from '../../../../base/text.js';
import type { ServerList } from '../server-list.js';
import { resultUnknown, unavailable } from '../store-calls.js';
import { ZookeeperSocket } from './zookeeper-socket.js';
import {
  type Field,
  type Operation,
  operations,
  readBytes,
  readInt,
  readMultiResult,
  readTexts,
  results,
} from './zookeeper-wire.js';
import type { WatchedTls } from '../../../../io/tls/certificates.js';

/** What a client needs. */
export interface ZookeeperClientDeps {
  readonly clock: Clock;
  readonly servers: ServerList;
  readonly tls?: WatchedTls | undefined;
  /** `user:password` for the digest scheme. */
  readonly login: string | undefined;
  readonly sessionMs: number;
  readonly onWatch: () => void;
  /**
   * If no server takes the connection, the client begins again without its session. A server that has lost its data closes the connection of
   * a client that has seen more, and gives no reason. The owner MUST have no ephemeral znode, and MUST notice lost data itself.
   */
  readonly startsOver?: boolean;
}

/** The data of a znode. */
export interface Znode {
  readonly text: string;
  /** The transaction and the time of its creation. They tell it from an earlier znode of the same path. */
  readonly birth: string;
  readonly version: number;
  readonly hasChildren: boolean;
}

const noSession: readonly Field[] = [0, 0, new Uint8Array(16)];
/** A server that is starting may accept a connection and never answer. */
const connectMsMax = 4000;
const authRequest = -4;
const allRights = 31;
const refusals = new Map([
  [-102, 'access is denied; check the username and password'],
  [-111, 'another program has put a znode below the keys of the registry; remove it'],
  [-114, 'the server has refused the access list of a new znode; check that it takes logins by digest'],
  [-115, 'the login failed'],
  [-119, 'this server is read-only, because it has lost its majority'],
  [-120, 'a local session cannot have ephemeral znodes; set localSessionsUpgradingEnabled=true at the servers'],
  [
    -124,
    'the server demands a login of another kind, and SASL is not supported; ' +
      'list x509 or digest in enforce.auth.schemes of the servers, and give tls or username',
  ],
  [-125, 'the quota of the namespace is used up; raise it with setquota'],
  [-127, 'the server is overloaded, and has dropped the request'],
]);

/** One session of ZooKeeper, which moves to another server if needed. It sends no pings: only calls keep it alive. After its end, the next call opens a new one. */
export class ZookeeperClient {
  /**
   * Half of the session time that the server has granted. A follower reports a call to the leader only with its next ping, so the last
   * confirmed renewal may never count. The one before it then has to last.
   */
  sessionMs: number;
  readonly #deps: ZookeeperClientDeps;
  #socket: ZookeeperSocket | undefined;
  #connecting: Promise<ZookeeperSocket> | undefined;
  /** The id in two halves, and the password. */
  #session = noSession;
  /** A server that is behind this transaction refuses the connection, so reads never go back in time. */
  #lastSeen: readonly Field[] = [0, 0];
  #requests = 0;
  #isClosed = false;

  constructor(deps: ZookeeperClientDeps) {
    this.#deps = deps;
    this.sessionMs = deps.sessionMs;
  }

  /** Makes the operation that creates a znode. With a login, only that user has access to it. */
  creation(path: string, text: string, mode: 'lasting' | 'ephemeral-sequential' = 'lasting'): Operation {
    const identity = this.#deps.login === undefined ? ['world', 'anyone'] : ['auth', ''];
    return [operations.create, path, text, 1, allRights, ...identity, mode === 'lasting' ? 0 : 3];
  }

  /** Resolves with the answer, or with `undefined` if the server gave one of the expected errors. */
  async call(operation: Operation, ...expected: number[]): Promise<ByteReader | undefined> {
    const socket = await this.#open();
    this.#requests = (this.#requests % 0x7fff_ffff) + 1;
    const answer = await socket.ask([this.#requests, ...operation], this.#timeoutMs);
    const seen = [readInt(answer), readInt(answer)] as const;
    if (seen[0] >= 0 && seen.some((half) => half !== 0)) this.#lastSeen = seen;
    const code = readInt(answer) || (operation[0] === operations.multi ? readMultiResult(answer) : results.ok);
    if (code === results.ok) return answer;
    if (expected.includes(code)) return undefined;
    // Codes from -100 down are refusals. The others are failures of the server.
    throw (code <= -100 ? unavailable : resultUnknown)('ZooKeeper', refusals.get(code) ?? `error code ${code}`);
  }

  async read(path: string, watch = false): Promise<Znode | undefined> {
    const answer = await this.call([operations.getData, path, watch], results.noNode);
    if (answer === undefined) return undefined;
    const text = bytesToText(readBytes(answer));
    // The record Stat begins with the transactions of the creation and of the last change, and their times, of eight bytes each.
    const birth = Array.from({ length: 8 }, () => readInt(answer))
      .filter((_, at) => at % 4 < 2)
      .join();
    const version = readInt(answer);
    // Four more fields come before the number of children.
    answer.skip(20);
    return { text, birth, version, hasChildren: readInt(answer) > 0 };
  }

  async children(path: string): Promise<string[]> {
    const answer = await this.call([operations.getChildren, path, false], results.noNode);
    return answer === undefined ? [] : readTexts(answer);
  }

  /** The server ends the session after its time. */
  close(): void {
    this.#isClosed = true;
    this.#socket?.close();
  }

  /** If a server hangs, time is left to move the session to another one. */
  get #timeoutMs(): number {
    return Math.ceil(this.sessionMs / 3);
  }

  async #open(): Promise<ZookeeperSocket> {
    if (this.#connecting === undefined && this.#socket?.isOpen === true) return this.#socket;
    this.#connecting ??= this.#connect().finally(() => (this.#connecting = undefined));
    return this.#connecting;
  }

  async #connect(): Promise<ZookeeperSocket> {
    const { clock, servers, onWatch } = this.#deps;
    const tls = await this.#deps.tls?.current();
    for (let attempt = 0; ; attempt += 1) {
      if (this.#isClosed) throw unavailable('ZooKeeper', 'the client is closed');
      if (attempt === servers.count && this.#deps.startsOver === true) {
        [this.#lastSeen, this.#session] = [[0, 0], noSession];
      }
      const socket = new ZookeeperSocket(clock, servers, tls, onWatch);
      this.#socket = socket;
      try {
        await this.#greet(socket);
        return socket;
      } catch (error) {
        socket.close();
        if (attempt >= servers.count) throw unavailable('no connection', error);
      }
    }
  }

  async #greet(socket: ZookeeperSocket): Promise<void> {
    const { login, sessionMs } = this.#deps;
    const answer = await socket.ask(
      [0, ...this.#lastSeen, 2 * sessionMs, ...this.#session, false],
      Math.min(this.#timeoutMs, connectMsMax),
    );
    const grantedMs = readInt(answer);
    this.#session = grantedMs > 0 ? [readInt(answer), readInt(answer), readBytes(answer)] : noSession;
    if (grantedMs <= 0) throw new ClusterError('unavailable', 'the session has expired');
    this.sessionMs = Math.floor(grantedMs / 2);
    if (login !== undefined) await socket.ask([authRequest, operations.auth, 0, 'digest', login], this.#timeoutMs);
  }
}
