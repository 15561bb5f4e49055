import { errorText, readField, withoutCode } from '../../core/errors.js';
import type { Unlisten } from '../../core/listeners.js';
import type { LinkPeer } from './api.js';
import { connectionErrorCodes } from './machine/frame.js';
import type { Setup, SetupRefusal } from './machine/setup.js';
import type { LinkOptions } from './link-options.js';
import type { RsocketLink } from './rsocket-link.js';
import { compositeMime, linkMime } from './stream-kinds.js';
import type { GuessLimit } from '../access/guess-limit.js';

/** Decides on the SETUP of a connection: nodes and guests continue with hello, other RSocket clients need the `authenticate` hook. */
export class ForeignSetup {
  readonly #options: LinkOptions;
  readonly #guesses: GuessLimit;
  readonly #owner: ForeignSetupOwner;
  /** Each ends the count of a client that acts as an account. */
  readonly #releases = new Map<RsocketLink, Unlisten>();

  constructor(options: LinkOptions, guesses: GuessLimit, owner: ForeignSetupOwner) {
    this.#guesses = guesses;
    this.#options = options;
    this.#owner = owner;
  }

  onSetup(link: RsocketLink, setup: Setup): 'accept' | 'wait' | SetupRefusal {
    if (setup.metadataMime === linkMime) return 'accept';
    const { authenticate } = this.#options;
    const { rejectedSetup, unsupportedSetup } = connectionErrorCodes;
    if (authenticate === undefined) {
      return this.#refusal(rejectedSetup, 'this node accepts no RSocket clients: set its option authenticate');
    }
    if (setup.metadataMime !== compositeMime) {
      return this.#refusal(unsupportedSetup, `metadata must be ${compositeMime}`);
    }
    const { remote, certificate } = link.connection;
    const { metadataMime, dataMime, metadata, data } = setup;
    const login = { way: 'rsocket', remote, account: '', secret: Uint8Array.from([...metadata, ...data]) } as const;
    // A hook may refuse by an exception too.
    const ask = (): Promise<unknown> =>
      new Promise((resolve) => {
        resolve(authenticate({ remote, certificate, metadataMime, dataMime, metadata, data }));
      }).catch(() => undefined);
    void this.#guesses
      .guard(login, ask, { isRight: (answer) => findLogin(answer, link) !== undefined, held: () => undefined })
      .then((answer) => this.#onAnswer(link, findLogin(answer, link), dataMime));
    return 'wait';
  }

  /** A connection ended. */
  onEnded(link: RsocketLink): void {
    this.#releases.get(link)?.();
    this.#releases.delete(link);
  }

  #onAnswer(link: RsocketLink, login: ForeignLogin | undefined, dataType: string): void {
    if (link.isEnded) return;
    const { rejectedSetup } = connectionErrorCodes;
    if (login === undefined) {
      link.engine.refuseSetup(this.#refusal(rejectedSetup, 'not authenticated'));
      return;
    }
    const refusal = this.#owner.findRefusal(login.name) ?? this.#connect(link, login.account);
    if (refusal !== undefined) {
      link.engine.refuseSetup(this.#refusal(rejectedSetup, refusal));
      return;
    }
    const { remote } = link.connection;
    link.engine.metadataForm = 'composite';
    const known = {
      ...login,
      epoch: 0,
      role: 'stock',
      address: remote,
      wireVersion: 0,
      capabilities: new Set<string>(),
    } as const;
    this.#owner.bringUp(link, { ...known, dataType });
    link.acceptSetup();
  }

  /** Says why the account cannot have the connection. */
  #connect(link: RsocketLink, account: string | undefined): string | undefined {
    if (account === undefined) return undefined;
    const { connectAccount } = this.#options;
    if (connectAccount === undefined) return 'this node has no accounts';
    try {
      this.#releases.set(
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

type ForeignLogin = Pick<LinkPeer, 'name' | 'account'>;

/** Many clients can share an account, so each of their links gets a name of its own. */
function findLogin(answer: unknown, { id }: RsocketLink): ForeignLogin | undefined {
  if (typeof answer === 'string') return answer === '' ? undefined : { name: answer };
  const account = readField(answer, 'account');
  return typeof account === 'string' && account !== '' ? { name: `${account} #${id}`, account } : undefined;
}

/** What the owner of the links does for RSocket clients. */
export interface ForeignSetupOwner {
  /** Says why a client of this name cannot connect now; `undefined` if it can. */
  findRefusal(name: string): string | undefined;
  /** Makes a connection the link of an RSocket client. */
  bringUp(link: RsocketLink, peer: LinkPeer): void;
  /** An RSocket client was refused. */
  onRefused(): void;
}
