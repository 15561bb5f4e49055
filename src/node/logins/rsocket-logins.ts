import type { AccountLogin, RsocketClient } from '../../cluster/link/link-options.ts';
import { findCredentials, type RsocketCredentials } from '../../cluster/rpc/composite-metadata.ts';
import { compositeMime, scalecubeMime } from '../../cluster/link/stream-kinds.ts';
import { isLoopbackHost } from '../../base/address.ts';
import { ClusterError } from '../../base/errors.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { remoteToHost } from '../../base/ip-range.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { Caller } from './caller.ts';
import { EarlyLogin } from './logins.ts';
import { createLogins } from './node-logins.ts';
import { findScalecubeCredentials } from './scalecube-credentials.ts';

type Host = FeatureHost<{ readonly tls?: unknown }>;

const missingCredentials = 'send simple or bearer authentication in the metadata of SETUP';
const missingScalecubeCredentials =
  'a ScaleCube client needs a credentialsSupplier with a token or a user and password, and a secured router with a role; ' +
  `for other clients, metadata must be ${compositeMime}`;

/**
 * Checks the credentials in the SETUP frames of RSocket clients against the accounts and their API tokens. It has no
 * timeout of its own, because the connection's handshake has one.
 */
export class RsocketLogins {
  readonly #host: Host;
  readonly #checks: ReturnType<typeof createLogins>;
  readonly #log: WarningLog;
  #hasWarned = false;

  constructor(host: Host) {
    const { access, clock, logger } = host.parts;
    this.#host = host;
    this.#checks = createLogins(host, { users: {}, login: undefined, accounts: access });
    this.#log = new WarningLog(clock, logger);
  }

  /** Authenticates a client. The message of a rejection is safe to show to an unauthenticated client. */
  async logIn({ metadataMime, metadata, data, remote }: RsocketClient): Promise<AccountLogin> {
    const isScalecube = metadataMime === scalecubeMime;
    const secret = isScalecube ? data : metadata;
    const credentials = isScalecube ? findScalecubeCredentials(secret) : findCredentials(secret);
    if (credentials === undefined) {
      throw new ClusterError('unauthorized', isScalecube ? missingScalecubeCredentials : missingCredentials);
    }
    const account = 'token' in credentials ? this.#checks.tokens.rateLimitNameOf(credentials.token) : credentials.user;
    // `guard` rate-limits failed logins by address and account. `isSecretCorrect` tells it whether the attempt
    // succeeded, and `held` is called instead of the check while the client is locked out.
    const caller = await this.#host.clusterParts.guesses.guard(
      { way: 'rsocket', remote, account, secret },
      () => this.#findCaller(credentials),
      {
        isSecretCorrect: (found) => found !== undefined,
        held: () => {
          throw new ClusterError('overloaded', 'too many wrong passwords or tokens: wait a minute');
        },
      },
    );
    if (caller === undefined) throw new ClusterError('unauthorized', 'wrong user, password or token');
    this.#warnOfClearText(remoteToHost(remote));
    return {
      account: caller.name,
      requireCall: (service) => caller.require('call', service),
      // Calls `end` when the token is revoked or the login expires.
      watch: (end) => {
        const stops = [caller.token?.revoked.listen(end), caller.onExpired(this.#host.parts.clock, end)];
        return () => stops.forEach((stop) => stop?.());
      },
    };
  }

  /** Runs only after the links have closed, because token revocations must take effect until then. */
  close(): void {
    this.#checks.tokens.stop();
  }

  async #findCaller(credentials: RsocketCredentials): Promise<Caller | undefined> {
    const { logins, tokens } = this.#checks;
    try {
      if ('token' in credentials) return await tokens.check(credentials.token);
      const verified = await logins.check(credentials.user, credentials.password);
      return verified && new Caller(verified.user, this.#host.parts.access);
    } catch (error) {
      if (error instanceof EarlyLogin) throw error;
      this.#log.warn('the login of an RSocket client could not be checked', 'rsocket', { error });
      throw new ClusterError('unavailable', 'the login could not be checked: connect again', { cause: error });
    }
  }

  #warnOfClearText(from: string): void {
    if (this.#hasWarned || this.#host.options.tls !== undefined || isLoopbackHost(from)) return;
    this.#hasWarned = true;
    this.#host.parts.logger.warn('an RSocket client has logged in over the network without TLS: set the option tls', {
      from,
    });
  }
}

/** Starts the feature `rsocketLogins`. */
export function start(host: Host): RsocketLogins {
  return new RsocketLogins(host);
}
