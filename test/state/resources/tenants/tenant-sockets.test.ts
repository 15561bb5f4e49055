import assert from 'node:assert/strict';
import { on, once } from 'node:events';
import { WebSocket } from 'ws';
import { type ClusterNode, createConsole, createNode } from '../../../../src/index.ts';
import { resourceContract } from '../../../../src/state/resources/operations.ts';
import { allRights, key } from '../../../cluster/access/tenant-site.ts';

describe('the WebSocket clients of a suspended tenant', () => {
  let node: ClusterNode;
  let url = '';

  /** Sends a hello. `next` resolves with the next message of the node. */
  async function greet(user: string) {
    const headers = { authorization: `Basic ${Buffer.from(`${user}:${key}`).toString('base64')}` };
    const socket = new WebSocket(`${url.replace('http', 'ws')}api/socket`, { headers });
    const messages = on(socket, 'message');
    const closed = new Promise<number>((resolve) => socket.once('close', resolve));
    await once(socket, 'open');
    const next = async (): Promise<string> => String((await messages.next()).value?.[0]);
    const ask = (message: object): Promise<string> => {
      socket.send(JSON.stringify(message));
      return next();
    };
    return { answer: await ask({ type: 'hello', id: 0 }), ask, next, closed };
  }

  before(async () => {
    node = createNode({ name: 'a', port: 0, seeds: [], logger: false, registry: true });
    await node.start();
    const documents = ['acme', 'zeta'].flatMap((name) => [
      `{ kind: tenant, name: ${name} }`,
      `{ kind: account, name: admin, tenant: ${name}, ${allRights} }`,
    ]);
    const { revision } = await node.resources.apply([{ file: 'tenants.yaml', text: documents.join('\n---\n') }]);
    await node.resources.wait(revision, 50_000);
    const opened = createConsole(node, { listen: '127.0.0.1:0', accounts: true });
    await opened.start();
    ({ url } = opened);
  });

  after(() => node.stop());

  it('are closed and rejected until it is resumed, and those of another tenant are unaffected', async () => {
    const tenants = node.rpc.client(resourceContract);
    const subscription = { type: 'subscribe', id: 1, topic: '/a' };
    const [own, other] = [await greet('admin@acme'), await greet('admin@zeta')];
    assert.match(await own.ask(subscription), /"type":"result"/);

    await node.resources.wait((await tenants.suspendTenant({ name: 'acme' })).revision, 50_000);
    node.bus.publish('/$tenant/acme/a', 1);
    assert.match(await own.next(), /"type":"closed".*"unauthorized"/);
    assert.equal(await own.closed, 1008);
    assert.match((await greet('admin@acme')).answer, /"type":"closed".*"unauthorized".*tenant acme is suspended/);
    assert.match(await other.ask(subscription), /"type":"result"/);

    await node.resources.wait((await tenants.resumeTenant({ name: 'acme' })).revision, 50_000);
    assert.match((await greet('admin@acme')).answer, /"type":"result"/);
  });
});
