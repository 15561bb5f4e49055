import { addressToText } from '../../../../src/base/address.ts';
import { must } from '../../../../src/base/assert.ts';
import type { SwimMembershipOptions } from '../../../../src/cluster/membership/membership-options.ts';
import { SwimMembership } from '../../../../src/cluster/membership/swim-membership.ts';
import type { SwimMembershipDeps } from '../../../../src/cluster/membership/swim-setup.ts';
import { MemberCatalogue } from '../../../../src/cluster/membership/machine/catalogue.ts';
import { NodeCipher } from '../../../../src/io/nodejs/node-cipher.ts';
import { NodeSecrets } from '../../../../src/io/nodejs/node-secrets.ts';
import type { DatagramSocket } from '../../../../src/io/transport/datagrams.ts';
import type { MemberEvent } from '../../../../src/cluster/membership/api.ts';
import { SimNetwork } from '../../../../src/testing/sim-network.ts';
import type { SimHostOptions } from '../../../../src/testing/simulator-host.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

export interface SimMembersOptions {
  readonly seed: number;
  readonly host?: SimHostOptions;
  /** Overrides dependencies of each node, such as its logger or resolver. */
  readonly deps?: Partial<SwimMembershipDeps>;
  /** Overrides the default options of each node. */
  readonly membership?: Partial<SwimMembershipOptions>;
}

/** A membership event, with its time and the node that emitted it. */
export interface SeenEvent extends MemberEvent {
  readonly atMs: number;
  readonly observer: string;
}

/** A running node of the simulated cluster. */
export interface SimMember {
  readonly name: string;
  readonly host: string;
  readonly membership: SwimMembership;
  /** The promise that `membership.start()` returned. */
  readonly started: Promise<void>;
}

/**
 * A cluster of `SwimMembership` instances on simulated machines: the production driver, state machine and codec on one
 * simulated clock. Records all events of all nodes.
 */
export class SimMembers {
  readonly simulator: Simulator;
  readonly network: SimNetwork;
  readonly events: SeenEvent[] = [];
  readonly #options: SimMembersOptions;
  readonly #catalogue = new MemberCatalogue();
  /**
   * The cipher and the secrets are real implementations, because nothing in the simulation depends on their random
   * numbers.
   */
  readonly #cipher = new NodeCipher();
  readonly #secrets = new NodeSecrets();
  readonly #running = new Map<string, SimMember & { readonly socket: DatagramSocket }>();
  #startCount = 0;

  constructor(options: SimMembersOptions) {
    this.#options = options;
    this.simulator = new Simulator({ seed: options.seed });
    this.network = new SimNetwork(this.simulator, options.host);
  }

  /** The nodes that are currently running. */
  get running(): readonly SimMember[] {
    return [...this.#running.values()];
  }

  /** Starts a node on the machine with the same name, or on `host`. Does not wait until it is up. */
  async start(
    name: string,
    overrides: Partial<SwimMembershipOptions> & { readonly host?: string } = {},
  ): Promise<SimMember> {
    const { host = name, ...options } = overrides;
    const machine = this.network.machine(host);
    const socket = await machine.datagrams.bind({ host, port: swimPort });
    this.#startCount += 1;
    const membership = new SwimMembership(
      {
        clock: machine.clock,
        random: this.simulator.random.fork(`node ${name} life ${this.#startCount}`),
        socket,
        catalogue: this.#catalogue,
        cipher: this.#cipher,
        secrets: this.#secrets,
        ...this.#options.deps,
      },
      { seeds: [this.addressOf('n1')], ...this.#options.membership, ...options, name, address: this.addressOf(host) },
    );
    membership.listen((event) => this.events.push({ ...event, atMs: this.simulator.now(), observer: name }));
    const started = membership.start();
    // Avoid an unhandled rejection. Tests that need the result await `started`.
    started.catch(() => undefined);
    const member = { name, host, membership, started, socket };
    this.#running.set(host, member);
    return member;
  }

  /** Starts `n1` to `n<count>`, and waits until they are up and agree. */
  async startMany(count: number, overrides: Partial<SwimMembershipOptions> = {}): Promise<readonly SimMember[]> {
    const members: SimMember[] = [];
    for (let index = 1; index <= count; index += 1) members.push(await this.start(`n${index}`, overrides));
    await this.until(() => this.allAgree(), `${count} nodes to agree`);
    return members;
  }

  addressOf(host: string): string {
    return addressToText({ host, port: swimPort });
  }

  /** The running node on this machine. */
  get(host: string): SwimMembership {
    return must(this.#running.get(host), `a node on ${host}`).membership;
  }

  /** Kills the process immediately, like `kill -9`. */
  kill(host: string, how: 'reset' | 'silent' = 'silent'): void {
    this.#running.delete(host);
    this.network.kill(host, how);
  }

  /** Makes a node leave gracefully, and ends its process. */
  async leave(host: string): Promise<void> {
    const member = must(this.#running.get(host), `a node on ${host}`);
    this.#running.delete(host);
    await this.simulator.settle(member.membership.leave(5000), 10_000);
    await member.socket.close();
  }

  /** True if each running node knows exactly the running nodes, all alive. */
  allAgree(): boolean {
    const { running } = this;
    const views = running.map(({ membership }) => membership.swim.view);
    // This runs at every simulated instant, so the quadratic check comes last.
    if (views.some((view) => view.liveCount !== running.length || view.suspectCount > 0)) return false;
    if (new Set(views.map((view) => view.tableHash)).size > 1) return false;
    return views.every((view) => running.every(({ name }) => view.findMember(name) !== undefined));
  }

  /** Lets simulated time pass. */
  async run(durationMs: number): Promise<void> {
    await this.simulator.runAsync(durationMs);
  }

  /**
   * Advances simulated time until the condition is true, and returns the elapsed time. Throws an error with the seed
   * after `maxMs`.
   */
  async until(condition: () => boolean, what: string, maxMs = 60_000): Promise<number> {
    const from = this.simulator.now();
    if (await this.simulator.runUntil(condition, maxMs)) return this.simulator.now() - from;
    const views = this.running.map(({ name, membership }) => `${name}: ${describeView(membership)}`);
    throw new Error(`sim seed ${this.#options.seed}: waited ${maxMs} ms for ${what}\n${views.slice(0, 20).join('\n')}`);
  }

  /** Lists the events of one kind about the member `subject`, from all nodes or from one `observer`. */
  seen(kind: MemberEvent['kind'], subject: string, observer?: string): readonly SeenEvent[] {
    return this.events.filter(
      (event) =>
        event.kind === kind && event.member.name === subject && (observer === undefined || event.observer === observer),
    );
  }
}

const swimPort = 7400;

function describeView(membership: SwimMembership): string {
  const { view, phase } = membership.swim;
  const members = view
    .members()
    .map((member) => `${member.name}${member.status === 'alive' ? '' : `(${member.status})`}`);
  return `${phase} ${view.liveCount} live, ${view.goneCount} gone: ${members.slice(0, 12).join(' ')}`;
}
