import assert from 'node:assert/strict';
import * as z from 'zod';
import { bytesToBase64 } from '../../src/base/base64.ts';
import { CancelSource } from '../../src/base/cancel.ts';
import { createLogger, type LogFields } from '../../src/base/logger.ts';
import { textToBytes } from '../../src/base/text.ts';
import { openConsole } from '../../src/console/open-console.ts';
import { call, defineObject, defineService, stream } from '../../src/index.ts';
import { createMsgpackCodec } from '../../src/io/codec/msgpack-codec.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { sentToText } from './sent-text.ts';

const methods = { order: call(), list: stream(), check: call({ input: z.unknown().refine(breakHere) }) };
const shop = defineService('shop', { version: '1.0.0', methods });
const key = 'the password of an account';
const accounts = {
  customer: { key, call: ['shop'], request: ['/price'], start: ['invoice'] },
  admin: { key, view: ['registry'], manage: ['objects'] },
};
const codec = createMsgpackCodec({ codeGeneration: false });

function breakHere(): never {
  throw new Error('Failed query, params: ann@example.com');
}

describe('an unexpected error of a handler', () => {
  let cluster: SimCluster;

  async function start(exposeStacks = false) {
    cluster = new SimCluster(1, ['a', 'b']);
    const lines: LogFields[] = [];
    const logger = createLogger((_level, _text, fields) => void lines.push(fields));
    const a = await cluster.settle(cluster.start('a', { logger, accounts, registry: true, exposeStacks }));
    const b = await cluster.settle(cluster.start('b', { logger }));
    b.rpc.register(shop, { order: breakHere, list: breakHere, check: () => undefined });
    b.bus.respond('/price', breakHere);
    const { app } = await openConsole(a, { accounts: true });
    await cluster.pass(1000);
    const send = async (target: string, body?: object, user = 'customer'): Promise<string> => {
      const [path = '', query] = target.split('?');
      const authorization = `Basic ${btoa(`${user}:${key}`)}`;
      const response = await cluster.settle(
        app.respond({
          method: body === undefined ? 'GET' : 'POST',
          path,
          query: new URLSearchParams(query),
          headers: { host: 'localhost', 'content-type': 'application/json', authorization },
          from: '127.0.0.1',
          isSecure: false,
          body: textToBytes(body === undefined ? '' : JSON.stringify(body)),
          gone: new CancelSource(),
        }),
      );
      if (!('run' in response)) return sentToText(response.body);
      const texts: string[] = [];
      await cluster.settle(response.run((text) => texts.push(sentToText(text)) > 0, new CancelSource()));
      return texts.join('');
    };
    const assertHidden = (text: string): void => {
      assert.doesNotMatch(text, /ann@|breakHere/);
      const logId = /log id (\w{8})/.exec(text)?.[1] ?? text;
      const stacks = lines.filter((line) => line['logId'] === logId).map((line) => line['handlerStack']);
      assert.match(stacks.join(), /ann@example.com\n.*breakHere/, text);
    };
    return { a, send, assertHidden };
  }

  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  it('reaches an HTTP client as a log id that finds the stack, also when it repeats', async () => {
    const { a, send, assertHidden } = await start();
    for (let round = 0; round < 2; round += 1) {
      assertHidden(await send('/api/services/shop/order', {}));
      assertHidden(await send('/api/services/shop/list', {}));
      assertHidden(await send('/api/request', { topic: '/price' }));
    }
    await assert.rejects(cluster.settle(a.rpc.client(shop).order()), /ann@example.com/);
  });

  it('is hidden too if the method of an object throws it', async () => {
    const { a, send, assertHidden } = await start();
    await cluster.settle(a.objects.define(defineObject('cart', { state: () => ({}), methods: { add: breakHere } })));
    assertHidden(await send('/api/objects/cart/add', { key: '7' }, 'admin'));
  });

  it('is hidden too if the schema of the input throws it', async () => {
    const { send } = await start();
    assert.match(await send('/api/services/shop/check', {}), /"invalid-value","message":"an unexpected error occurred/);
  });

  it('reaches it whole with exposeStacks', async () => {
    const { send } = await start(true);
    assert.match(await send('/api/services/shop/order', {}), /ann@example.com/);
  });

  it('is shown in a run to an administrator, but not to an account that may only start the job', async () => {
    const { a, send, assertHidden } = await start();
    await cluster.settle(a.jobs.define('invoice', {}, breakHere));
    const run = { name: 'invoice', id: '17' };
    await send('/api/jobs/start', run);
    await cluster.settle(a.jobs.wait('invoice', '17'));
    const path = '/api/jobs/info?name=invoice&id=17';
    assertHidden(await send(path));
    assert.match(await send(path, undefined, 'admin'), /ann@example.com.*breakHere/);
    const input = bytesToBase64(codec.encode(run));
    const relayed = await send('/api/relay', { service: 'scalebus.jobs', method: 'info', input });
    assertHidden(atob((JSON.parse(relayed) as { base64: string }).base64));
  });
});
