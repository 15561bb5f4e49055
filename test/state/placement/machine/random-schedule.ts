import { after } from '../../../../src/base/clock.ts';
import { findRandom, type Random } from '../../../../src/base/random.ts';
import { type NetNode, PlacementNet } from './placement-net.ts';

/**
 * Writes and reads while nodes are killed, paused, cut off, started and stopped, one fault at a time. It knows each confirmed change, and tells
 * what was lost, read in the wrong order, or answered by two owners.
 */
export class RandomSchedule {
  readonly net: PlacementNet;
  readonly faults: string[] = [];
  readonly #random: Random;
  /** For each key the numbers that every reader must see. */
  readonly #known = new Map<string, Set<number>>();
  #next = 1;
  #isPartitioned = false;
  #isOver = false;
  #names = 0;
  readonly log: string[] = [];

  constructor(seed: number) {
    this.net = new PlacementNet(seed);
    this.#random = this.net.simulator.random.fork('schedule');
  }

  run(steps: number): readonly string[] {
    const count = 2 + this.#random.below(3);
    for (let index = 0; index < count; index += 1) {
      this.#start();
      this.net.pass(this.#random.below(1500));
    }
    this.#work();
    this.#calm('start');
    for (let step = 0; step < steps && this.faults.length === 0; step += 1) this.#disturb();
    this.#isOver = true;
    for (const [key, numbers] of this.#known) this.#checkKey(key, numbers);
    return this.faults;
  }

  #disturb(): void {
    const names = [...this.net.nodes.keys()];
    const name = findRandom(this.#random, names) ?? '';
    const kind = this.#random.below(6);
    this.log.push(
      `${this.net.simulator.now().toFixed(0)} ${['kill', 'pause', 'start', 'leave', 'partition', 'blip'][kind]} ${name}`,
    );
    if (kind === 0 && names.length > 1) {
      this.net.kill(name);
      if (this.#random.below(2) === 0) this.net.pass(this.#random.below(1500));
      if (this.#random.below(2) === 0) this.#start();
    } else if (kind === 1) {
      this.net.pause(name, this.#random.below(4000));
    } else if (kind === 2 && names.length < 5) {
      this.#start();
    } else if (kind === 3 && names.length > 1) {
      this.#leave(name);
    } else if (kind === 4 && names.length > 1) {
      this.#part(names);
    } else {
      this.net.partition(
        [name],
        names.filter((one) => one !== name),
      );
      this.net.pass(this.#random.below(400));
      this.net.heal();
    }
    this.#calm(this.log.at(-1) ?? '');
  }

  #start(): void {
    this.#names += 1;
    this.net.start(`n${this.#names}`);
  }

  #leave(name: string): void {
    const node = this.net.nodes.get(name);
    if (node === undefined) return;
    node.drain();
    const isEmpty = this.net.until(() => node.ownedCounters().every((counter) => counter === 0), 30_000);
    if (!isEmpty) this.#fail(`${name} could not hand over its slots`);
    this.net.kill(name, 5);
  }

  #part(names: readonly string[]): void {
    const left = names.filter(() => this.#random.below(2) === 0);
    this.#isPartitioned = true;
    this.net.partition(
      left,
      names.filter((name) => !left.includes(name)),
    );
    this.net.pass(this.#random.below(6000));
    this.net.heal();
  }

  #calm(what: string): void {
    if (!this.net.until(() => this.net.isCalm, 60_000)) this.#fail(`not calm after ${what}`);
    this.#isPartitioned = false;
    this.net.pass(this.#random.below(300));
  }

  /** Each of several clients writes or reads, again and again. */
  #work(): void {
    if (this.#isOver) return;
    const slot = this.#random.below(this.net.slots);
    const serving = this.net.serving(slot);
    if (serving.length > 1 && !this.#isPartitioned) {
      this.#fail(`slot ${slot} is served by ${serving.map(({ name }) => name).join(' and ')}`);
    }
    const node = findRandom(this.#random, serving);
    const key = `${slot} k${this.#random.below(3)}`;
    if (node !== undefined && this.#random.below(2) === 0) this.#write(node, slot, key);
    else if (node !== undefined) this.#read(node, slot, key);
    this.net.simulator.setTimer(after(this.net.simulator.now(), this.#random.below(20)), () => this.#work());
  }

  #write(node: NetNode, slot: number, key: string): void {
    const number = this.#next;
    this.#next += 1;
    node.add(slot, key, number, (copies) => {
      if (copies !== undefined) this.#keep(key, [number]);
    });
  }

  #read(node: NetNode, slot: number, key: string): void {
    const must = [...(this.#known.get(key) ?? [])];
    const seen = node.list(slot, key);
    if (!this.#isPartitioned) {
      const missing = must.filter((number) => !seen.includes(number));
      if (missing.length > 0) this.#fail(`${node.name} reads ${key} without ${missing.join()}`);
    }
    const keep = (copies?: number): void => {
      if (copies !== undefined) this.#keep(key, seen);
    };
    if (node.role.whenConfirmed(slot, keep)) keep(1);
  }

  #keep(key: string, numbers: readonly number[]): void {
    const known = this.#known.get(key) ?? new Set();
    for (const number of numbers) known.add(number);
    this.#known.set(key, known);
  }

  #checkKey(key: string, numbers: ReadonlySet<number>): void {
    const slot = Number(key.split(' ')[0]);
    const seen = this.net.serving(slot)[0]?.list(slot, key) ?? [];
    const lost = [...numbers].filter((number) => !seen.includes(number));
    if (lost.length > 0) this.#fail(`${key} lost ${lost.join()}`);
  }

  #fail(text: string): void {
    const fault = text.length > 200 ? `${text.slice(0, 200)}…` : text;
    if (this.faults.length < 5) this.faults.push(`${this.net.simulator.now().toFixed(0)}: ${fault}`);
  }
}
