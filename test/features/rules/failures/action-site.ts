import { must } from '../../../../src/base/assert.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import type { HttpRequest } from '../../../../src/features/rules/api/rule-services.ts';
import { actionServicesOf } from '../../../../src/features/rules/cluster/action-services.ts';
import type { RuleReplay } from '../../../../src/features/rules/cluster/rule-results.ts';
import { replayRule } from '../../../../src/features/rules/node-rules.ts';
import { ruleContract } from '../../../../src/features/rules/operations.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import type { ClusterNode } from '../../../../src/node/cluster-node.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { nodeSinksOf } from '../../../../src/state/sinks/api/node-sinks-of.ts';
import type { StreamEvent } from '../../../../src/state/streams/api.ts';
import { Plant } from '../../../state/resources/plant.ts';

/** Simulated nodes with the rule `r`, and a web server that is only a function. */
export class ActionSite {
  readonly plant: Plant;
  readonly attempts: HttpRequest[] = [];
  /** The requests that got the status 200. */
  readonly accepted: HttpRequest[] = [];
  /** The status for a request. With 0, the connection is refused. */
  respond: (request: HttpRequest) => number = () => 200;
  readonly #options: NodeOptions;

  static async start(names = ['a'], options: NodeOptions = { data: 'data' }): Promise<ActionSite> {
    const site = new ActionSite(new Plant(1, names), options);
    for (const name of names) await site.add(name);
    await site.plant.pass(1000);
    return site;
  }

  private constructor(plant: Plant, options: NodeOptions) {
    [this.plant, this.#options] = [plant, options];
  }

  get node(): ClusterNode {
    return this.plant.node(must(this.plant.running.at(-1), 'a running node'));
  }

  get bodies(): readonly string[] {
    return this.accepted.map(({ body }) => String(body));
  }

  async add(name: string): Promise<void> {
    const node = await this.plant.add(name, this.#options);
    actionServicesOf(node).fetch = async (request) => {
      const status = this.respond(request);
      this.attempts.push(request);
      if (status === 0) throw new ClusterError('unavailable', 'erp.test gave no answer: ECONNREFUSED');
      if (status === 200) this.accepted.push(request);
      return { status, body: status === 200 ? { token: 'hush-token' } : 'no' };
    };
  }

  /** Applies the rule `r`, which takes the events on `/in/ID`. */
  async apply(actions: string, ...others: readonly string[]): Promise<void> {
    await this.plant.apply(...others, `{ kind: rule, name: r, from: '/in/{id}', ${actions} }`);
    await this.plant.pass(3000);
  }

  /** Sends an event as a device's report is sent, and resolves with the outcome that decides its acknowledgement. */
  async report(id: string, value: unknown): Promise<string> {
    const { outcome } = nodeSinksOf(this.node).keepOutput(`/in/${id}`, value, {
      id: actionServicesOf(this.node).createId(),
    });
    return (await outcome).kind;
  }

  async send(id: string, value: unknown, waitMs = 1000): Promise<void> {
    await this.plant.settle(this.report(id, value));
    await this.plant.pass(waitMs);
  }

  letters(stream = 'rule.r.dead'): Promise<readonly StreamEvent[]> {
    const read = async (): Promise<readonly StreamEvent[]> => {
      if (!(await this.node.streams.list()).some(({ name }) => name === stream)) return [];
      return Array.fromAsync((await this.node.streams.open(stream)).read({ untilNow: true }));
    };
    return this.plant.settle(read());
  }

  async reasons(): Promise<readonly (string | undefined)[]> {
    return (await this.letters()).map(({ headers }) => headers['dead-letter-reason']);
  }

  async replay(commands = false, rule = 'r'): Promise<RuleReplay> {
    const result = await this.plant.settle(replayRule(this.node, rule, { commands }));
    await this.plant.pass(3000);
    return result;
  }

  async counters(): Promise<Readonly<Record<string, number>>> {
    return (await this.plant.settle(this.node.rpc.client(ruleContract).info({ name: 'r' }))).counters;
  }

  warnings(): readonly string[] {
    const all = this.plant.running.flatMap((name) => healthOf(this.plant.node(name)).listAllWarnings());
    return all.map(({ subject }) => subject);
  }
}
