import { errorText, readField, withoutCode } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { LinkPeer } from './api.ts';
import { connectionErrorCodes } from './machine/frame.ts';
import type { Setup, SetupRefusal } from './machine/setup.ts';
import type { AccountLogin, LinkOptions, RsocketClient } from './link-options.ts';
import type { RsocketLink } from './rsocket-link.ts';
import { compositeMime, linkMime, scalecubeMime } from './stream-kinds.ts';
import type { GuessLimit } from '../access/guess-limit.ts';

/**
 * Accepts or rejects the SETUP frame, the first frame of an incoming RSocket connection. Nodes and *guests* (scalebus
 * programs that are not members, such as the command line) are recognized by their MIME type, and authenticate later in
 * the scalebus handshake. Any other RSocket client is *foreign*. It must log in with its SETUP frame, through the
 * option `logIn` or `authenticate`, and its link then has the role `stock`.
 */
export class ForeignSetup {
  readonly #options: LinkOptions;
  /** Rate-limits failed logins, so that secrets cannot be guessed. */
  readonly #guessLimit: GuessLimit;
  readonly #owner: ForeignSetupOwner;
  /**
   * Cleanup functions for each client with an account. They release its connection count and stop watching its login.
   */
  readonly #cleanups = new Map<RsocketLink, readonly Unlisten[]>();

  constructor(options: LinkOptions, guesses: GuessLimit, owner: ForeignSetupOwner) {
    this.#guessLimit = guesses;
    this.#options = options;
    this.#owner = owner;
  }

  /** Returns `'wait'` while a login is being checked. The SETUP is then accepted or refused later, through the link. */
  onSetup(link: RsocketLink, setup: Setup): 'accept' | 'wait' | SetupRefusal {
    // A web page can open a WebSocket to a node on loopback, which needs no key. So the scalebus handshake is TCP only.
    if (setup.metadataMime === linkMime && link.connection.isWebSocket !== true) return 'accept';
    const { authenticate, logIn } = this.#options;
    const { rejectedSetup, unsupportedSetup } = connectionErrorCodes;
    if (authenticate === undefined && logIn === undefined) {
      return this.#refusal(rejectedSetup, 'this node accepts no RSocket clients: set rsocketAccounts or authenticate');
    }
    if (setup.metadataMime !== compositeMime && setup.metadataMime !== scalecubeMime) {
      return this.#refusal(unsupportedSetup, `metadata must be ${compositeMime}`);
    }
    const { remote, certificate } = link.connection;
    const { metadataMime, dataMime, metadata, data } = setup;
    const client = { remote, certificate, metadataMime, dataMime, metadata, data };
    const pendingLogin = logIn?.(client).then((login) => ({ ...login, name: toLinkName(login.account, link) }));
    void (pendingLogin ?? this.#callAuthenticate(link, client)).then(
      (login) => (login === undefined ? this.#reject(link, 'not authenticated') : this.#admit(link, login, setup)),
      (error: unknown) => this.#reject(link, withoutCode(errorText(error))),
    );
    return 'wait';
  }

  /**
   * Runs the `authenticate` hook under the limit on failed logins. Resolves with `undefined` if the hook rejects the
   * client, or if the client is locked out (`held`).
   */
  #callAuthenticate(link: RsocketLink, client: RsocketClient): Promise<ForeignLogin | undefined> {
    const { authenticate } = this.#options;
    const { remote, metadata, data } = client;
    const login = { way: 'rsocket', remote, account: '', secret: Uint8Array.from([...metadata, ...data]) } as const;
    // The hook may also reject the client by throwing.
    const check = (): Promise<ForeignLogin | undefined> =>
      new Promise((resolve) => {
        resolve(authenticate?.(client));
      }).then(
        (result) => findLogin(result, link),
        () => undefined,
      );
    return this.#guessLimit.guard(login, check, {
      isSecretCorrect: (found) => found !== undefined,
      held: () => undefined,
    });
  }

  /** Runs the cleanup functions of a connection that has ended. */
  onEnded(link: RsocketLink): void {
    for (const release of this.#cleanups.get(link) ?? []) release();
    this.#cleanups.delete(link);
  }

  #admit(link: RsocketLink, { watch, ...login }: ForeignLogin, setup: Setup): void {
    if (link.isEnded) return;
    const refusal =
      this.#owner.findRefusal(login.clientName ?? login.name) ?? this.#registerWithAccount(link, login.account);
    if (refusal !== undefined) {
      this.#reject(link, refusal);
      return;
    }
    const { remote } = link.connection;
    link.engine.metadataForm = 'composite';
    // A foreign client has no scalebus handshake, so its epoch and wire version are 0.
    const peer = {
      ...login,
      epoch: 0,
      role: 'stock',
      address: remote,
      wireVersion: 0,
      capabilities: new Set<string>(),
    } as const;
    this.#owner.bringUp(link, { ...peer, dataType: setup.dataMime, isScalecube: setup.metadataMime === scalecubeMime });
    link.acceptSetup();
    link.connection.onAuthenticated?.();
    // `watch` calls back when the login expires or is revoked.
    const unwatch = watch?.(() => link.close('closed', 'the login has ended'));
    if (unwatch !== undefined) this.#addCleanup(link, unwatch);
  }

  #reject(link: RsocketLink, text: string): void {
    if (!link.isEnded) link.engine.refuseSetup(this.#refusal(connectionErrorCodes.rejectedSetup, text));
  }

  #addCleanup(link: RsocketLink, release: Unlisten): void {
    if (link.isEnded) release();
    else this.#cleanups.set(link, [...(this.#cleanups.get(link) ?? []), release]);
  }

  /** Registers the connection with its account. Returns the reason if the account may not connect. */
  #registerWithAccount(link: RsocketLink, account: string | undefined): string | undefined {
    if (account === undefined) return undefined;
    const { connectAccount } = this.#options;
    if (connectAccount === undefined) return 'this node has no accounts';
    try {
      this.#addCleanup(
        link,
        connectAccount(account, (why) => link.close('closed', why)),
      );
      return undefined;
    } catch (error) {
      return withoutCode(errorText(error));
    }
  }

  #refusal(code: number, text: string): SetupRefusal {
    this.#owner.onRefused();
    return { code, text };
  }
}

type ForeignLogin = Pick<LinkPeer, 'name' | 'clientName'> & Partial<AccountLogin>;

/** Makes a unique link name, because many clients can share an account or a name. */
function toLinkName(login: string, { id }: RsocketLink): string {
  return `${login} #${id}`;
}

/**
 * Reads the result of the `authenticate` hook: a name, or an object with an `account`. Anything else rejects the
 * client.
 */
function findLogin(result: unknown, link: RsocketLink): ForeignLogin | undefined {
  if (typeof result === 'string') {
    return result === '' ? undefined : { name: toLinkName(result, link), clientName: result };
  }
  const account = readField(result, 'account');
  return typeof account === 'string' && account !== '' ? { name: toLinkName(account, link), account } : undefined;
}

/** Callbacks through which the owner of the links admits RSocket clients. */
export interface ForeignSetupOwner {
  /** Returns why a client of this name cannot connect now, or `undefined` if it can. */
  findRefusal(name: string): string | undefined;
  /** Makes a connection the link of an RSocket client. */
  bringUp(link: RsocketLink, peer: LinkPeer): void;
  /** An RSocket client was refused. */
  onRefused(): void;
}
