import type { Observable } from 'rxjs';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { sleep } from '../../base/time/waiting.ts';
import { RegistryClient } from '../../state/registry/client/registry-client.ts';
import { retryUntilAborted } from '../../state/registry/client/retry-until-aborted.ts';
import type { RegistryBackend, RegistryProvider } from '../../state/registry/api/registry-backend.ts';
import { testClientOptions } from '../registry-test-client.ts';

/** A fault that is injected into a server, such as a stop, a kill or a partition. */
export interface RegistryFault {
  begin(): Promise<unknown> | void;
  /** Brings the server back. */
  end(): Promise<unknown> | void;
}

/** An empty registry for one test. */
export interface RegistryFixture {
  readonly provider: RegistryProvider;
  /** A short session timeout that the store accepts, such as 2000. */
  readonly sessionMs: number;
  /** The faults to inject under load, one after the other, each for `sessionMs`. */
  readonly faults: readonly RegistryFault[];
  /**
   * The simulator, if the test runs in simulated time.
   * @defaultValue real time
   */
  readonly simulator?: Clock & { settle<T>(promise: Promise<T>, maxMs: number): Promise<T> };
  close(): Promise<void> | void;
}

const timeoutMs = 60_000;

/** The clients of one test. */
export class RegistryTest {
  readonly fixture: RegistryFixture;
  readonly clock: Clock;
  /** Names of the clients whose session calls fail, as if their processes were partitioned. */
  readonly partitioned: Set<string> = new Set();
  readonly #clients: RegistryClient[] = [];
  readonly #closed = new AbortController();

  constructor(fixture: RegistryFixture, clock: Clock) {
    this.fixture = fixture;
    this.clock = clock;
  }

  /** Connects a client. The default session timeout is long, so that the session does not expire on a busy machine. */
  async connect(name: string, sessionMs = 30_000): Promise<RegistryClient> {
    const options = testClientOptions(name, this.clock, sessionMs);
    const client = new RegistryClient(
      this.#withPartitioning(name, await this.fixture.provider.connect(options)),
      options,
    );
    this.#clients.push(client);
    await this.until(() => client.state !== 'connecting');
    return client;
  }

  async until(condition: () => boolean | Promise<boolean>): Promise<void> {
    const end = this.clock.now() + timeoutMs;
    while (!(await condition())) {
      if (this.clock.now() > end) throw new Error(`not within ${timeoutMs} ms: ${String(condition)}`);
      await sleep(this.clock, 10);
    }
  }

  /** Retries a call until an outage is over. */
  retry<T>(call: () => Promise<T>): Promise<T> {
    return retryUntilAborted(this.clock, this.#closed.signal, call);
  }

  /** Subscribes to `items`, and returns a live array to which they are appended. */
  collect<T>(items: Observable<T>): readonly T[] {
    const seen: T[] = [];
    items.subscribe((item) => void seen.push(item));
    return seen;
  }

  /** Runs a test with the client `a`, and closes everything. */
  async run(body: (test: RegistryTest, a: RegistryClient) => Promise<void>): Promise<void> {
    try {
      await body(this, await this.connect('a'));
    } finally {
      await this.#close();
    }
  }

  async #close(): Promise<void> {
    this.#closed.abort();
    try {
      await Promise.all(this.#clients.map((client) => client.close()));
    } finally {
      await this.fixture.close();
    }
  }

  /** Wraps a backend, so that its session calls fail while the client's name is in `partitioned`. */
  #withPartitioning(name: string, backend: RegistryBackend): RegistryBackend {
    const call = <T>(run: () => Promise<T>): Promise<T> =>
      this.partitioned.has(name) ? Promise.reject(new ClusterError('unavailable', 'cut off by the test')) : run();
    return {
      get: (...input) => backend.get(...input),
      list: (...input) => backend.list(...input),
      commit: (...input) => backend.commit(...input),
      follow: (...input) => backend.follow(...input),
      openSession: (sessionMs) => call(() => backend.openSession(sessionMs)),
      renewSession: (id) => call(() => backend.renewSession(id)),
      closeSession: (id) => call(() => backend.closeSession(id)),
      close: () => backend.close(),
    };
  }
}
