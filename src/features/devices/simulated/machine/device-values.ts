import { ClusterError, errorText, withoutCode } from '../../../../base/errors.ts';
import { findRandom, type Random } from '../../../../base/random.ts';
import type { ValueModel } from '../../api/product.ts';
import { type DeviceBehavior, type DevicePlan, isTopicLevel, type Moment } from './device-plan.ts';
import { acceptsPlain, drawValue, driftValue } from './plausible-values.ts';

/** The reply to a command, without its id. */
export type Outcome = { readonly output?: unknown } | { readonly error: string };

type Fields = Readonly<Record<string, unknown>>;

/** Properties that devices report if their product defines none. The reports of such a product are not validated. */
const defaultProperties: Readonly<Record<string, ValueModel>> = { temperature: { type: 'number' } };

/** Maximum number of values. Without a model, commands could write any number of names. */
const valuesMax = 1000;

/** The property values of one simulated device, and its replies to commands. */
export class DeviceValues {
  readonly #plan: DevicePlan;
  readonly #random: Random;
  readonly #behavior: DeviceBehavior | undefined;
  readonly #values = new Map<string, unknown>();
  /** Properties that do not drift, because they were written or come from `behavior.measure`. */
  #pinned: Set<string> | undefined;
  #measuredMs: number;

  constructor(plan: DevicePlan, random: Random, { nowMs, wallMs }: Moment, behavior?: DeviceBehavior) {
    this.#plan = plan;
    this.#random = random;
    this.#behavior = behavior;
    this.#measuredMs = nowMs;
    for (const [name, model] of Object.entries(this.#models)) {
      const value = drawValue(name, model, { random, wallMs });
      if (value !== undefined) this.#values.set(name, value);
    }
    const model = this.#findModel(plan.firmwareProperty);
    // Report the firmware version, unless the model declares that property with a type that it does not fit.
    if (model === undefined || acceptsPlain(model, plan.firmware)) this.version = plan.firmware;
  }

  get all(): Fields {
    return Object.fromEntries(this.#values);
  }

  get version(): unknown {
    return this.#values.get(this.#plan.firmwareProperty);
  }

  set version(version: unknown) {
    this.#values.set(this.#plan.firmwareProperty, version);
  }

  /**
   * Produces the next report. If the model does not list the version property, only a full report includes it. Throws
   * `handler-failed`.
   */
  measure({ nowMs, wallMs }: Moment, isFull: boolean): Fields {
    const { firmwareProperty } = this.#plan;
    const source = { random: this.#random, wallMs };
    this.#pin(this.#callMeasure(nowMs));
    const report: [string, unknown][] = [];
    for (const [name, value] of this.#values) {
      const model = this.#findModel(name);
      const isVersion = name === firmwareProperty;
      if (isVersion && model === undefined && !isFull) continue;
      const isFixed = model === undefined || isVersion || this.#pinned?.has(name) === true;
      const next = isFixed ? value : driftValue(name, model, value, source);
      this.#values.set(name, next);
      report.push([name, next]);
    }
    return Object.fromEntries(report);
  }

  /** Generates a random event of the model. */
  findEvent(wallMs: number): { readonly name: string; readonly data: unknown } | undefined {
    const random = this.#random;
    const events = Object.entries(this.#plan.product.events ?? {});
    const found = findRandom(
      random,
      events.filter(([name]) => name !== 'firmware' && isTopicLevel(name)),
    );
    if (found === undefined) return undefined;
    const [name, { data }] = found;
    return { name, data: data && drawValue(name, data, { random, wallMs }) };
  }

  read(input: unknown): Outcome {
    const names = [input ?? [...this.#values.keys()]].flat().filter((name) => typeof name === 'string');
    const existing = names.filter((name) => this.#values.has(name));
    return { output: Object.fromEntries(existing.map((name) => [name, this.#values.get(name)])) };
  }

  write(input: unknown): Outcome {
    if (typeof input !== 'object' || input === null || Array.isArray(input)) {
      return { error: 'the input of write is an object' };
    }
    const added = Object.keys(input).filter((name) => !this.#values.has(name)).length;
    if (added > 0 && this.#values.size + added > valuesMax) return { error: `it holds at most ${valuesMax} values` };
    this.#pin(input);
    return { output: input };
  }

  /** Runs a command other than `read` and `write`. */
  run(name: string, input: unknown, wallMs: number): Outcome {
    if (this.#behavior?.command !== undefined) {
      try {
        return { output: this.#behavior.command(name, input) };
      } catch (error) {
        return { error: withoutCode(errorText(error)) || 'refused' };
      }
    }
    const { commands } = this.#plan.product;
    if (commands === undefined) return { output: input };
    if (!Object.hasOwn(commands, name)) return { error: `it has no command ${name}` };
    const model = commands[name]?.output;
    return { output: model && drawValue(name, model, { random: this.#random, wallMs }) };
  }

  get #models(): Readonly<Record<string, ValueModel>> {
    return this.#plan.product.properties ?? (this.#behavior?.measure === undefined ? defaultProperties : {});
  }

  #findModel(name: string): ValueModel | undefined {
    const models = this.#models;
    return Object.hasOwn(models, name) ? models[name] : undefined;
  }

  #callMeasure(nowMs: number): Fields | undefined {
    const elapsedMs = nowMs - this.#measuredMs;
    this.#measuredMs = nowMs;
    try {
      return this.#behavior?.measure?.(elapsedMs);
    } catch (cause) {
      throw new ClusterError('handler-failed', `measure of a simulated device failed: ${errorText(cause)}`, { cause });
    }
  }

  #pin(values: object | undefined): void {
    if (values === undefined) return;
    for (const [name, value] of Object.entries(values)) {
      this.#values.set(name, value);
      (this.#pinned ??= new Set()).add(name);
    }
  }
}
