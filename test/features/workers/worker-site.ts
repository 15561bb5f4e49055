import assert from 'node:assert/strict';
import type { ConsoleApp } from '../../../src/console/console-app.ts';
import type { ConsoleResponse } from '../../../src/console/http-message.ts';
import { openConsole } from '../../../src/console/open-console.ts';
import { CancelSource } from '../../../src/base/cancel.ts';
import { textToBytes } from '../../../src/base/text.ts';
import type { SettledTask, WorkTask } from '../../../src/features/workers/api.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { sentToText } from '../../console/sent-text.ts';
import { settleLoading } from '../../settle-loading.ts';
import { Plant } from '../../state/resources/plant.ts';

/** The key of every account. */
export const key = 'the key of each account';
const all = { key, work: ['*'], consume: ['*'], provide: ['*'], join: ['*'], subscribe: ['/**'] };
const narrow = { key, work: ['own'], consume: ['orders/own'], join: ['own'], subscribe: ['/own/**'] };

/** What a worker has got so far. */
export interface Taken {
  id: string;
  isReading: boolean;
  readonly events: string[];
  readonly tasks: WorkTask[];
  readonly gone: CancelSource;
}

/** Three simulated nodes. Workers take at `b` and settle at `c`, and programs use `a`. */
export class WorkerSite extends Plant {
  user = 'all';
  onTask: ((task: WorkTask) => void) | undefined;
  readonly #apps = new Map<string, ConsoleApp>();
  #optionsOf: (name: string) => NodeOptions = () => ({});

  static async open(hasDisks: boolean, options: NodeOptions = {}): Promise<WorkerSite> {
    const site = new WorkerSite(1, ['a', 'b', 'c']);
    site.#optionsOf = (name) => ({
      ...options,
      accounts: { all, narrow },
      ...((name === 'a' || hasDisks) && { data: 'data' }),
      ...(hasDisks && { copies: 3 as const }),
    });
    await site.startNodes('a', 'b', 'c');
    return site;
  }

  /** Starts nodes with their consoles. */
  async startNodes(...names: readonly string[]): Promise<void> {
    for (const name of names) {
      const node = await this.add(name, this.#optionsOf(name));
      this.#apps.set(name, (await settleLoading(this.simulator, openConsole(node, {}))).app);
    }
    await this.pass(1000);
  }

  async take(body: object, at = 'b'): Promise<Taken> {
    const taken: Taken = { id: '', isReading: true, events: [], tasks: [], gone: new CancelSource() };
    const answer = await this.#post(at, 'take', body, taken.gone);
    if ('body' in answer) assert.fail(sentToText(answer.body));
    const send = (sent: string | Uint8Array): boolean => {
      if (!taken.isReading) return false;
      const [, name = '', json = ''] = /^event: (.*)\ndata: (.*)/.exec(sentToText(sent)) ?? [];
      if (name === 'ready') taken.id = JSON.parse(json).id;
      else if (name === 'task') taken.tasks.push(JSON.parse(json));
      else taken.events.push(name);
      if (name === 'task') this.onTask?.(JSON.parse(json));
      return true;
    };
    void answer.run(send, taken.gone).then(() => taken.gone.cancel());
    await this.pass(300);
    return taken;
  }

  /** Settles a task, and returns its status. */
  async tell(task: { readonly id: string } | undefined, fields: object = {}, at = 'c'): Promise<string> {
    const answer = await this.#post(at, 'settle', { tasks: [{ id: task?.id, ...fields }] });
    assert.ok('body' in answer);
    assert.equal(answer.status, 200, sentToText(answer.body));
    const [{ status, error }]: [SettledTask] = JSON.parse(sentToText(answer.body)).tasks;
    await this.pass(200);
    return status === 'ok' ? (error ?? status) : status;
  }

  async statusOf(operation: string, body: object): Promise<number> {
    const gone = new CancelSource();
    const answer = await this.#post('b', operation, body, gone);
    gone.cancel();
    return 'status' in answer ? answer.status : 200;
  }

  #post(at: string, operation: string, body: object, gone?: CancelSource): Promise<ConsoleResponse> {
    return this.settle(this.post(at, operation, body, gone));
  }

  /** Sends a request without advancing the simulation. */
  post(at: string, operation: string, body: object, gone = new CancelSource()): Promise<ConsoleResponse> {
    const authorization = `Basic ${btoa(`${this.user}:${key}`)}`;
    const answer = this.#apps.get(at)?.respond({
      method: 'POST',
      path: `/api/work/${operation}`,
      query: new URLSearchParams(),
      headers: { host: 'localhost', 'content-type': 'application/json', authorization },
      from: '127.0.0.1',
      isSecure: false,
      body: textToBytes(JSON.stringify(body)),
      gone,
    });
    return answer ?? assert.fail(at);
  }
}
