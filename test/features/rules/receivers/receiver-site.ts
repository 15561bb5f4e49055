import { sleep } from '../../../../src/base/time/waiting.ts';
import { type Concern, healthOf } from '../../../../src/host/node-health.ts';
import type { HttpResponse } from '../../../../src/features/rules/api/rule-services.ts';
import type { Alarm } from '../../../../src/features/rules/api/rule-state.ts';
import { actionServicesOf } from '../../../../src/features/rules/cluster/action-services.ts';
import { alarmsContract } from '../../../../src/features/rules/operations.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { Plant } from '../../../state/resources/plant.ts';

/** What a webhook has taken. */
export interface Posted {
  readonly path: string;
  readonly text: string;
  readonly alarms?: readonly Alarm[];
}

/** A rule whose alarm follows the events on `/NAME/KEY`. */
export function ruleOf(name: string, more = '', alarm = ''): string {
  return `{ kind: rule, name: ${name}, from: '/${name}/{id}', each: id, alarm: { raise: value > 0${alarm} }${more} }`;
}

/** A receiver that posts to the path of its name. */
export function receiverOf(name: string, more = ''): string {
  return `{ kind: receiver, name: ${name}, webhook: { url: 'http://chat.test/${name}' }${more} }`;
}

/** Simulated nodes whose requests reach no network. */
export class ReceiverSite {
  readonly plant: Plant;
  readonly posted: Posted[] = [];
  /** The times of all requests. */
  readonly attempts: number[] = [];
  answer: (body: string) => HttpResponse['status'] = () => 200;
  /** The header `Retry-After` of each answer. */
  retryAfter: string | undefined;
  /** How long the server takes to answer a request that it has accepted. */
  answerMs = 0;
  readonly #options: NodeOptions;

  static async start(names = ['a'], seed = 1, options: NodeOptions = {}): Promise<ReceiverSite> {
    const site = new ReceiverSite(new Plant(seed, names), options);
    for (const name of names) await site.add(name);
    await site.plant.pass(1000);
    return site;
  }

  private constructor(plant: Plant, options: NodeOptions) {
    [this.plant, this.#options] = [plant, options];
  }

  async add(name: string): Promise<void> {
    const node = await this.plant.add(name, { data: 'data', ...this.#options });
    actionServicesOf(node).fetch = async ({ url, body }) => {
      const status = this.answer(String(body));
      this.attempts.push(node.parts.clock.wallMs());
      if (status === 200) this.posted.push({ path: new URL(url).pathname, ...JSON.parse(String(body)) });
      if (this.answerMs > 0) await sleep(node.parts.clock, this.answerMs);
      return { status, body: 'busy', ...(this.retryAfter !== undefined && { retryAfter: this.retryAfter }) };
    };
  }

  async apply(...documents: readonly string[]): Promise<void> {
    await this.plant.apply(...documents);
    await this.plant.pass(3000);
  }

  /** Publishes, and lets time pass. */
  async send(topic: string, value: unknown, waitMs = 1000): Promise<void> {
    this.#first.bus.publish(topic, value);
    await this.plant.pass(waitMs);
  }

  async list(): Promise<readonly Alarm[]> {
    return (await this.plant.settle(this.#first.rpc.client(alarmsContract).list({ limit: 1000 }))).alarms;
  }

  /** What `status` lists as stopped. */
  findStopped(): readonly Concern['subject'][] {
    return this.findConcerns('stopped');
  }

  findConcerns(wanted: Concern['kind']): readonly Concern['subject'][] {
    const all = this.plant.running.flatMap((name) => healthOf(this.plant.node(name)).listAllWarnings());
    return all.filter(({ kind }) => kind === wanted).map(({ subject }) => subject);
  }

  /** The changes in each message to a path. */
  changesAt(path: string): readonly string[] {
    const own = this.posted.filter((one) => one.path === path);
    return own.map(({ alarms = [] }) => alarms.map(({ key, change }) => `${key} ${change}`).join());
  }

  get #first() {
    return this.plant.node(this.plant.running[0] ?? '');
  }
}
