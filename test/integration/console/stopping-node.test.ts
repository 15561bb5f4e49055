import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { readField } from '../../../src/base/errors.ts';
import { createClient } from '../../../src/clients/http/index.ts';
import { call, type ClusterNode, defineService } from '../../../src/index.ts';
import { eventually } from '../process-fixture.ts';
import { Consoles } from './console-fixture.ts';
import { everybody } from '../../console/everybody.ts';

const shop = defineService('shop', { version: '1.0.0', methods: { buy: call<boolean, string>() } });

/** A promise that a test resolves. */
function createGate(): { readonly opened: Promise<void>; readonly open: () => void } {
  let open = (): void => undefined;
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { opened, open };
}

describe('HTTP requests to a node that stops', function stoppingNode() {
  this.timeout(60_000);
  const consoles = new Consoles();
  afterEach(() => consoles.stop());

  /** Serves `shop` at a node. A call with `true` opens `begun`, and lasts until the test opens `end`. */
  function serveShop(node: ClusterNode) {
    const [begun, end] = [createGate(), createGate()];
    node.rpc.register(shop, {
      buy: async (isLong) => {
        if (!isLong) return node.name;
        begun.open();
        await end.opened;
        return node.name;
      },
    });
    return { begun, end };
  }

  it('are served while it waits for its handlers, on connections that then close', async () => {
    const { node, client } = await consoles.start({}, everybody);
    const { begun, end } = serveShop(node);
    const long = createClient(client.url).call('shop', 'buy', true);
    await begun.opened;
    const stopping = node.stop();
    assert.equal(await client.status('../readyz'), 503);
    const { status, headers } = await client.send('members');
    assert.deepEqual([status, headers.get('connection')], [200, 'close']);
    assert.equal(await createClient(client.url).call('shop', 'buy', false), node.name);
    end.open();
    assert.equal(await long, node.name);
    await stopping;
  });

  it('are completed if they wait for another node', async () => {
    const { node, client } = await consoles.start({}, everybody);
    let haveModulesStopped = false;
    node.parts.onStop('probe', async () => void (haveModulesStopped = true));
    const other = await consoles.startNode();
    const { begun, end } = serveShop(other);
    await eventually('the service is known', () => node.rpc.instances('shop').length === 1);
    const long = createClient(client.url).call('shop', 'buy', true);
    await begun.opened;
    const stopping = node.stop();
    await eventually('requests are refused', async () => (await client.status('members')) === 503);
    assert.equal(haveModulesStopped, false);
    end.open();
    assert.equal(await long, other.name);
    await stopping;
  });

  it('do not hold it beyond the option drain', async () => {
    const { node, client } = await consoles.start({ drain: '0s' }, everybody);
    const other = await consoles.startNode();
    const { begun, end } = serveShop(other);
    await eventually('the service is known', () => node.rpc.instances('shop').length === 1);
    const refused = assert.rejects(createClient(client.url).call('shop', 'buy', true), { code: /stopped|link-lost/ });
    await begun.opened;
    await node.stop();
    await refused;
    end.open();
  });

  it('are repeated by scalebus/client when it refuses them, and reach another node through a TCP balancer', async () => {
    const backends = [await consoles.start({}, everybody), await consoles.start({}, everybody)] as const;
    const [{ node: first }, { node: second }] = backends;
    const [refusing, end] = [createGate(), createGate()];
    first.parts.onStop('hold', () => {
      refusing.open();
      return end.opened;
    });
    serveShop(second);
    const ports = backends.map(({ client }) => Number(new URL(client.url).port));
    const balancer = createServer((socket) => {
      const backend = connect(ports.shift() ?? assert.fail('a third connection'), '127.0.0.1');
      socket.pipe(backend).pipe(socket);
    });
    await once(balancer.listen(0, '127.0.0.1').unref(), 'listening');
    const stopping = first.stop();
    await refusing.opened;
    const client = createClient(`http://127.0.0.1:${(balancer.address() as AddressInfo).port}`);
    assert.equal(await client.call('shop', 'buy', false), second.name);
    assert.deepEqual(ports, []);
    end.open();
    await stopping;
    balancer.close();
  });

  it('query a history with a transient error while its nodes are away', async () => {
    const app = await consoles.startNode();
    const query = (): Promise<unknown> =>
      app.history.list().then(
        () => 'ok',
        (error: unknown) => readField(error, 'code'),
      );
    assert.equal(await query(), 'not-found');
    const server = await consoles.startNode({ data: consoles.folder(), registry: true, history: {} });
    await eventually('the history is served', async () => (await query()) === 'ok');
    await server.stop();
    assert.equal(await query(), 'unavailable');
  });
});
