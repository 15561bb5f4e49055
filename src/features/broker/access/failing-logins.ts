import type { Clock, MonotonicMs } from '../../../base/clock.ts';
import type { Concern } from '../../../host/node-health.ts';

/** A login is reported after this many failures in a row, because a single one may be a lost connection. */
const failuresMin = 3;
/** How long a failure counts without a further one. Common MQTT clients retry at least every two minutes. */
const rememberMs = 150_000;
/** The error comes from another system or from application code, so it can have any length. */
const errorCharactersMax = 300;

interface Failures {
  readonly count: number;
  readonly lastError: string;
  readonly lastAt: MonotonicMs;
}

/**
 * Tracks the logins of a broker that cannot decide about their clients, for example because their database is down.
 * Only a client's attempt shows that a login works again. So this is a health warning and no readiness check: a node
 * that is not ready gets no clients, and could never recover.
 */
export class FailingLogins {
  readonly #clock: Clock;
  /** The key is the function of a configured login, which limits the size. */
  readonly #byLogin = new Map<object, Failures>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records the outcome of a login. `error` is undefined if it has admitted or rejected its client. */
  note(login: object, error: string | undefined): void {
    if (error === undefined) {
      this.#byLogin.delete(login);
      return;
    }
    const earlier = this.#byLogin.get(login);
    const count = earlier !== undefined && this.#isRecent(earlier) ? earlier.count + 1 : 1;
    this.#byLogin.set(login, { count, lastError: error.slice(0, errorCharactersMax), lastAt: this.#clock.now() });
  }

  findWarnings(): readonly Concern[] {
    return [...this.#byLogin.values()]
      .filter((failures) => failures.count >= failuresMin && this.#isRecent(failures))
      .map(({ lastError }) => ({
        kind: 'stopped',
        subject: 'MQTT authentication',
        message: `A login keeps failing, so its clients are not admitted: ${lastError}`,
        remedy:
          'Check the service, database or function behind this login. The warning ends when it next admits or rejects a client.',
      }));
  }

  #isRecent({ lastAt }: Failures): boolean {
    return this.#clock.now() - lastAt < rememberMs;
  }
}
