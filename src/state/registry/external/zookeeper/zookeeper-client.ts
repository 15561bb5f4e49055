import type { ByteReader } from '../../../../base/bytes.ts';
import type { Clock } from '../../../../base/clock.ts';
import { ClusterError } from '../../../../base/errors.ts';
import { bytesToText } from '../../../../base/text.ts';
import type { ServerList } from '../server-list.ts';
import { resultUnknown, unavailable } from '../store-calls.ts';
import { ZookeeperSocket } from './zookeeper-socket.ts';
import {
  type Field,
  type Operation,
  operations,
  readBytes,
  readInt,
  readMultiResult,
  readStrings,
  results,
} from './zookeeper-wire.ts';
import type { WatchedTls } from '../../../../io/tls/certificates.ts';

export interface ZookeeperClientDeps {
  readonly clock: Clock;
  readonly servers: ServerList;
  readonly tls?: WatchedTls | undefined;
  /** `user:password` for the digest scheme. */
  readonly login: string | undefined;
  readonly sessionMs: number;
  readonly onWatch: () => void;
  /**
   * If no server accepts the connection, discard the session and connect as a new client. This is needed because a
   * server that has lost its data disconnects, without giving a reason, any client that has seen later transactions.
   * Code that sets this MUST NOT create ephemeral znodes with this client, and MUST detect data loss itself.
   */
  readonly mayDiscardSession?: boolean;
}

export interface Znode {
  readonly text: string;
  /** The zxid and time of the znode's creation. They distinguish it from an earlier znode with the same path. */
  readonly creationStamp: string;
  readonly version: number;
  readonly hasChildren: boolean;
}

const noSession: readonly Field[] = [0, 0, new Uint8Array(16)];
/** Cap on the handshake timeout, because a starting server may accept a connection and never respond. */
const connectMsMax = 4000;
const authRequestId = -4;
const allPermissions = 31;
const errorMessages = new Map([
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

/**
 * A minimal ZooKeeper client for the registry. It holds one ZooKeeper session, which fails over between servers. It
 * sends no pings, so only calls keep the session alive. After it expires, the next call opens a new one.
 *
 * A znode is a node of ZooKeeper's tree, and a zxid is the 64-bit number of one of its transactions.
 */
export class ZookeeperClient {
  /**
   * The session timeout that callers may rely on: half of what the server granted. A ZooKeeper follower confirms a
   * client's request, but reports that activity to its leader only with its next ping. If it fails in between, the
   * leader counts the timeout from the request before. The other half covers that gap, so the handshake requests twice
   * the desired timeout.
   */
  sessionMs: number;
  readonly #deps: ZookeeperClientDeps;
  #socket: ZookeeperSocket | undefined;
  #connecting: Promise<ZookeeperSocket> | undefined;
  /** The session id as two 32-bit halves, and the session password. */
  #session = noSession;
  /**
   * The last zxid seen, as two halves. A server that is behind it refuses the connection, so reads never go back in
   * time.
   */
  #lastZxid: readonly Field[] = [0, 0];
  #lastRequestId = 0;
  #isClosed = false;

  constructor(deps: ZookeeperClientDeps) {
    this.#deps = deps;
    this.sessionMs = deps.sessionMs;
  }

  /**
   * Builds a create operation. Its last fields are an access list with one entry, and ZooKeeper's flags for `mode`.
   * With a login, only that user has access to the znode.
   */
  createOperation(path: string, text: string, mode: 'lasting' | 'ephemeral-sequential' = 'lasting'): Operation {
    const identity = this.#deps.login === undefined ? ['world', 'anyone'] : ['auth', ''];
    return [operations.create, path, text, 1, allPermissions, ...identity, mode === 'lasting' ? 0 : 3];
  }

  /** Resolves with the response, or with `undefined` if the server returned one of `expectedErrorCodes`. */
  async call(operation: Operation, ...expectedErrorCodes: number[]): Promise<ByteReader | undefined> {
    const socket = await this.#open();
    this.#lastRequestId = (this.#lastRequestId % 0x7fff_ffff) + 1;
    const response = await socket.request([this.#lastRequestId, ...operation], this.#timeoutMs);
    const zxid = [readInt(response), readInt(response)] as const;
    // A zxid that is negative or 0 is a placeholder.
    if (zxid[0] >= 0 && zxid.some((half) => half !== 0)) this.#lastZxid = zxid;
    // A `multi` reports its error in the body, with 0 in the header.
    const code = readInt(response) || (operation[0] === operations.multi ? readMultiResult(response) : results.ok);
    if (code === results.ok) return response;
    if (expectedErrorCodes.includes(code)) return undefined;
    // Codes of -100 and below are rejections, which had no effect. The others are server failures.
    throw (code <= -100 ? unavailable : resultUnknown)('ZooKeeper', errorMessages.get(code) ?? `error code ${code}`);
  }

  async read(path: string, watch = false): Promise<Znode | undefined> {
    const response = await this.call([operations.getData, path, watch], results.noNode);
    if (response === undefined) return undefined;
    const text = bytesToText(readBytes(response));
    // The Stat record begins with czxid, mzxid, ctime and mtime, of eight bytes each. Use czxid and ctime.
    const creationStamp = Array.from({ length: 8 }, () => readInt(response))
      .filter((_, at) => at % 4 < 2)
      .join();
    const version = readInt(response);
    // Skip cversion, aversion, ephemeralOwner and dataLength to reach numChildren.
    response.skip(20);
    return { text, creationStamp, version, hasChildren: readInt(response) > 0 };
  }

  async children(path: string): Promise<string[]> {
    const response = await this.call([operations.getChildren, path, false], results.noNode);
    return response === undefined ? [] : readStrings(response);
  }

  /** Closes only the connection. The server ends the session when it times out. */
  close(): void {
    this.#isClosed = true;
    this.#socket?.close();
  }

  /** Timeout of one request. If a server hangs, enough time remains to move the session to another one. */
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
      if (attempt === servers.count && this.#deps.mayDiscardSession === true) {
        [this.#lastZxid, this.#session] = [[0, 0], noSession];
      }
      const socket = new ZookeeperSocket(clock, servers, tls, onWatch);
      this.#socket = socket;
      try {
        await this.#handshake(socket);
        return socket;
      } catch (error) {
        socket.close();
        if (attempt >= servers.count) throw unavailable('no connection', error);
      }
    }
  }

  async #handshake(socket: ZookeeperSocket): Promise<void> {
    const { login, sessionMs } = this.#deps;
    const response = await socket.request(
      // The connect request: protocol version, last zxid, timeout, session id and password, and the read-only flag.
      [0, ...this.#lastZxid, 2 * sessionMs, ...this.#session, false],
      Math.min(this.#timeoutMs, connectMsMax),
    );
    const grantedMs = readInt(response);
    this.#session = grantedMs > 0 ? [readInt(response), readInt(response), readBytes(response)] : noSession;
    if (grantedMs <= 0) throw new ClusterError('unavailable', 'the session has expired');
    this.sessionMs = Math.floor(grantedMs / 2);
    if (login !== undefined) {
      await socket.request([authRequestId, operations.auth, 0, 'digest', login], this.#timeoutMs);
    }
  }
}
