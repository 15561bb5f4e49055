import { crc32 } from 'node:zlib';
import { sameBytes } from '../../../../src/base/bytes.ts';
import { type Logger, silentLogger } from '../../../../src/base/logger.ts';
import { RegistryClient } from '../../../../src/state/registry/client/registry-client.ts';
import { EmbeddedBackend } from '../../../../src/state/registry/embedded/embedded-backend.ts';
import { RegistryServer } from '../../../../src/state/registry/embedded/registry-server.ts';
import type { VoterDriver } from '../../../../src/state/registry/embedded/voter-driver.ts';
import { NodeHealth } from '../../../../src/host/node-health.ts';
import { noMetrics } from '../../../../src/io/metrics/no-metrics.ts';
import { openDataDirectory } from '../../../../src/io/storage/data-directory.ts';
import { seededSecrets } from '../../../../src/testing/sim-cluster.ts';
import { SimNetwork } from '../../../../src/testing/sim-network.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { SimFiles } from '../../../../src/testing/sim-files.ts';
import { SimChannels } from './sim-channels.ts';
import { testClientOptions } from '../../../../src/testing/registry-test-client.ts';

/**
 * A test harness that runs the production servers and clients of the embedded registry on simulated machines and disks.
 * The registry is a key-value store that its servers, the voters, replicate by Raft. Gossip and links are omitted to
 * keep runs short, and `SimChannels` carries the messages instead.
 */
export class RegistryLab {
  readonly simulator: Simulator;
  readonly network: SimNetwork;
  readonly channels: SimChannels;
  /** Names of the initial voters. The name of a machine is also its address. */
  readonly firstVoters: readonly string[];
  readonly servers: Map<string, RegistryServer> = new Map();
  readonly faults: string[] = [];
  /** Errors that the voters have logged. */
  readonly errors: { readonly name: string; readonly message: string; readonly error: unknown }[] = [];
  /** Warnings that the voters have logged. */
  readonly warnings: string[] = [];
  /** The leader of each term. */
  readonly leaders: Map<number, string> = new Map();
  /** Health warnings, shared by all voters. */
  readonly concerns: NodeHealth;
  readonly #snapshotBytes: number;
  #ids = 0;

  constructor(seed: number, voters: number, snapshotBytes = 4000) {
    this.simulator = new Simulator({ seed });
    this.network = new SimNetwork(this.simulator);
    this.concerns = new NodeHealth(this.simulator);
    this.channels = new SimChannels(this.network);
    this.firstVoters = Array.from({ length: voters }, (_, index) => `v${index}`);
    this.#snapshotBytes = snapshotBytes;
  }

  /** The leader of the highest term. */
  get leader(): VoterDriver | undefined {
    const leaders = [...this.servers.values()].flatMap(({ voter }) => (voter?.status.role === 'leader' ? voter : []));
    return leaders.toSorted((left, right) => right.machine.term - left.machine.term)[0];
  }

  /** True if there is a leader, and every voter in its configuration is running and has the same state. */
  get isSettled(): boolean {
    const { leader } = this;
    if (leader === undefined) return false;
    const { commit, log } = leader.machine;
    return log.voters.every(({ id, address }) => {
      const voter = this.servers.get(address)?.voter;
      if (voter?.machine.self !== id || voter.machine.commit !== commit) return false;
      return sameBytes(voter.state.toSnapshot(), leader.state.toSnapshot());
    });
  }

  async start(name: string, acceptCorruption = false): Promise<void> {
    this.network.revive(name);
    const { clock, disk } = this.network.machine(name);
    const random = this.simulator.random.fork(this.#createId());
    const logger: Logger = {
      ...silentLogger,
      warn: (message) => void this.warnings.push(message),
      error: (message, fields) => void this.errors.push({ name, message, error: fields?.['error'] }),
    };
    const secrets = seededSecrets(random.fork('storage'));
    const storage = await openDataDirectory({
      files: new SimFiles(disk),
      clock,
      logger: silentLogger,
      metrics: noMetrics,
      secrets,
      checksum: crc32,
    });
    const server = new RegistryServer(
      {
        nodeName: name,
        address: name,
        clock,
        random,
        logger,
        health: this.concerns,
        storage,
        acceptCorruption,
        dial: this.channels.dialFrom(name),
        createId: () => this.#createId(),
        initialVoters: this.firstVoters,
        announcedVoters: () => [],
        snapshotBytes: this.#snapshotBytes,
      },
      ({ role, term, voter }) => {
        if (role !== 'leader') return;
        if ((this.leaders.get(term) ?? voter) !== voter) this.faults.push(`two voters led in term ${term}`);
        this.leaders.set(term, voter);
      },
    );
    await server.start();
    this.servers.set(name, server);
    this.channels.servers.set(name, (channel) => server.accept(channel));
  }

  /** Starts the initial voters and waits until they agree. */
  async startAll(): Promise<void> {
    await this.settle(Promise.all(this.firstVoters.map((name) => this.start(name))));
    await this.until(() => this.isSettled);
  }

  /** Kills a voter. With `power`, writes that were not synced may be lost or torn. */
  kill(name: string, how: 'process' | 'power'): void {
    if (how === 'power') this.network.failPower(name);
    else this.network.kill(name, 'reset');
    this.servers.delete(name);
    this.channels.reset(name, true);
  }

  /**
   * Flips one bit at the offset `at` in the newest log segment of a voter that is down. Returns false if there is no
   * such byte.
   */
  corrupt(name: string, at: number): boolean {
    // `names` is the file system of the simulated disk.
    const { names } = this.network.machine(name).disk;
    const path = names.filePaths
      .filter((one) => /registry-.*\.segment$/.test(one))
      .toSorted()
      .at(-1);
    const byte = new Uint8Array(1);
    if (path === undefined || names.file(path).read(byte, at) === 0) return false;
    const file = names.file(path);
    file.write(
      byte.map((bits) => bits ^ 4),
      at,
    );
    // Mark the change as synced, so that a power failure does not undo it.
    file.makeSafe(file.takeDirty());
    return true;
  }

  /** Creates a registry backend on the named machine. */
  createBackend(name: string, timeoutMs = 5000): EmbeddedBackend {
    const { clock } = this.network.machine(name);
    const voters = (): readonly string[] => this.leader?.status.voters ?? this.firstVoters;
    return new EmbeddedBackend({
      clock,
      dial: this.channels.dialFrom(name),
      voters,
      client: this.#createId(),
      timeoutMs,
    });
  }

  createClient(name: string, sessionMs = 10_000): RegistryClient {
    return new RegistryClient(
      this.createBackend(name),
      testClientOptions(name, this.network.machine(name).clock, sessionMs),
    );
  }

  settle<T>(promise: Promise<T>): Promise<T> {
    return this.simulator.settle(promise, waitMaxMs);
  }

  /** Waits for a condition, polling every 50 ms. Throws after `maxMs`. */
  async until(condition: () => boolean, maxMs: number = waitMaxMs): Promise<void> {
    for (let passedMs = 0; !condition(); passedMs += 50) {
      if (passedMs >= maxMs) throw new Error(`not within ${maxMs} ms: ${String(condition)}`);
      await this.simulator.runAsync(50);
    }
  }

  #createId(): string {
    this.#ids += 1;
    return `id${this.#ids}`;
  }
}

const waitMaxMs = 20_000;
