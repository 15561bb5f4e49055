import { isRecord } from '../../../config/field-errors.ts';
import type { Logger } from '../../../base/logger.ts';
import { describeGiven } from '../../../base/option-checks.ts';
import { findOwn } from '../../../base/own-property.ts';
import type { Counter, Metrics } from '../../../io/metrics/api.ts';
import type { Checked, Product, ProductModel, ProductSchemas, Provisioning, ValueModel } from '../api/product.ts';
import { findProvisioning } from '../provisioning/read-provisioning.ts';
import { createTimeFinder } from './device-time.ts';
import { listNames, ValueCheck } from './value-check.ts';
import { deviceMetrics } from '../device-metrics.ts';

/** The metrics and the logger to which a product reports invalid values. */
export interface ProductDeps {
  readonly metrics: Metrics;
  readonly logger: Pick<Logger, 'warn'>;
  /** The schemas of the contracts that the node has used, by the name of their product. */
  readonly schemas?: ReadonlyMap<string, ProductSchemas>;
}

/** What a product counts: invalid messages, fields or events that its model does not list, and refused commands and requests. */
type CounterName = 'invalid' | 'unknown' | 'commandsRefused' | 'requestsRefused';

/** The name of the built-in command, event and property that firmware updates use. A model need not list them. */
const firmwareName = 'firmware';
const firmwareAttributePattern = /^fw_(?:title|version|tag|size|checksum|checksum_algorithm)$/;
const anyValueModel: ValueModel = { type: 'any' };

/**
 * A product (a kind of device) at run time. It validates the reports, events and commands of its devices against its
 * model, and converts their values to the declared types. An invalid command is always refused. An invalid report or
 * event is counted, and is refused only with `ifInvalid: refuse`. The commands `read` and `write` are built in, and get
 * or set properties.
 *
 * If the node has used the product's contract, each check ends with the schema of the value, which may be stricter than
 * a model can say.
 */
export class CheckedProduct implements Product {
  readonly model: ProductModel;
  readonly provisioning: Provisioning | undefined;
  readonly findTime: Product['findTime'];
  readonly #deps: ProductDeps;
  readonly #propertiesModel: ValueModel;
  /** Counters are created on first use, so a product without errors has no time series. */
  readonly #counters: Partial<Record<CounterName, Counter>> = {};

  constructor(model: ProductModel, deps: ProductDeps) {
    this.model = model;
    this.provisioning = findProvisioning(model);
    this.findTime = createTimeFinder(model);
    this.#deps = deps;
    const fields = model.properties && {
      ...model.properties,
      [firmwareName]: findOwn(model.properties, firmwareName) ?? anyValueModel,
    };
    this.#propertiesModel = { type: 'object', ...(fields && { fields }) };
  }

  get schemas(): ProductSchemas | undefined {
    return this.#deps.schemas?.get(this.model.name);
  }

  checkReport(
    properties: Readonly<Record<string, unknown>>,
    isPartial = false,
  ): Checked<Readonly<Record<string, unknown>>> {
    // A `ValueCheck` does not throw, but collects its findings. The first argument is `isCommand`: commands are checked
    // strictly, whereas a device may send `null` and fields that the model does not list.
    const check = new ValueCheck(false, isPartial);
    const value = check.fields(properties, this.#propertiesModel);
    check.refineProperties(value, this.schemas?.properties);
    return this.#toResult(value, check);
  }

  checkEvent(event: string, data: unknown): Checked<unknown> {
    const check = new ValueCheck(false);
    const eventModel = findOwn(this.model.events, event);
    if (eventModel === undefined && this.model.events !== undefined && event !== firmwareName) {
      check.unknownFieldCount += 1;
    }
    const value = eventModel?.data === undefined ? data : check.value(event, data, eventModel.data);
    check.refine(event, value, this.schemas?.events.get(event));
    return this.#toResult(value, check);
  }

  checkRequest(name: string, input: unknown): Checked<unknown> {
    const check = new ValueCheck(false);
    const { requests } = this.model;
    const request = findOwn(requests, name);
    if (request === undefined && requests !== undefined) {
      check.firstError = this.#describeMissing('request', name, requests);
    }
    const value = request?.input === undefined ? input : check.value('input', input, request.input);
    check.refine('input', value, this.schemas?.requests.get(name)?.input);
    if (check.firstError !== undefined) this.#count('requestsRefused', 1);
    return { value, why: check.firstError, isRefused: check.firstError !== undefined };
  }

  checkCommand(name: string, input: unknown): Checked<unknown> {
    const check = new ValueCheck(true);
    const value = this.#checkInput(name, input, check);
    check.refine('input', value, this.schemas?.commands.get(name)?.input);
    if (check.firstError !== undefined) this.#count('commandsRefused', 1);
    return { value, why: check.firstError, isRefused: check.firstError !== undefined };
  }

  #checkInput(name: string, input: unknown, check: ValueCheck): unknown {
    const { commands, properties } = this.model;
    const command = findOwn(commands, name);
    // A product may declare its own `read` or `write`. If it declares no properties or no commands, they are not
    // checked.
    if (command !== undefined) return command.input === undefined ? input : check.value('input', input, command.input);
    if (name === 'read') return properties === undefined ? input : this.#checkRead(input, check);
    if (name === 'write') return properties === undefined ? input : this.#checkWrite(input, check);
    if (commands !== undefined && name !== firmwareName) {
      check.firstError = this.#describeMissing('command', name, commands);
    }
    return input;
  }

  /** Checks the input of `read`. A single name counts as a list of one, and a missing input as all properties. */
  #checkRead(input: unknown, check: ValueCheck): unknown {
    const { properties = {} } = this.model;
    const names: unknown[] = [input ?? Object.keys(properties)].flat();
    for (const name of names) {
      if (typeof name !== 'string') check.firstError ??= 'the input of read is a list of property names';
      else if (!Object.hasOwn(properties, name) && name !== firmwareName) {
        check.firstError ??= this.#describeMissing('property', name, properties);
      }
    }
    return names;
  }

  #checkWrite(input: unknown, check: ValueCheck): unknown {
    const { properties = {} } = this.model;
    if (!isRecord(input) || Object.keys(input).length === 0) {
      check.firstError = 'the input of write is an object with at least one property';
      return input;
    }
    // A firmware update is announced to ThingsBoard devices by writing `fw_…` attributes, which a model need not list.
    if (Object.keys(input).every((name) => firmwareAttributePattern.test(name) && !Object.hasOwn(properties, name))) {
      return input;
    }
    for (const name of Object.keys(input)) {
      const property = findOwn(properties, name);
      if (property === undefined) check.firstError ??= this.#describeMissing('property', name, properties);
      else if (property.write !== true) check.firstError ??= `${name} is read-only; its model needs write: true`;
    }
    const values = check.fields(input, this.#propertiesModel);
    check.refineProperties(values, this.schemas?.properties);
    return values;
  }

  #describeMissing(what: string, name: string, members: Readonly<Record<string, unknown>>): string {
    return `product ${this.model.name} has no ${what} ${describeGiven(name)}; ${listNames(members)}`;
  }

  #toResult<T>(value: T, { firstError: why, unknownFieldCount: unknown }: ValueCheck): Checked<T> {
    if (unknown > 0) this.#count('unknown', unknown);
    if (why === undefined) return { value, why, isRefused: false };
    const isRefused = this.model.ifInvalid === 'refuse';
    // The counter does not exist yet for the first invalid value, so this warns once per product.
    if (!isRefused && this.#counters.invalid === undefined) {
      const fields = { product: this.model.name, why };
      this.#deps.logger.warn('a value does not fit its product; such values pass, and are counted', fields);
    }
    this.#count('invalid', 1);
    return { value, why, isRefused };
  }

  #count(event: CounterName, count: number): void {
    this.#counters[event] ??= deviceMetrics.productEvents.in(this.#deps.metrics, { product: this.model.name, event });
    this.#counters[event].add(count);
  }
}
