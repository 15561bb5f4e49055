import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Agent, type IncomingMessage, request } from 'node:http';
import { drawLabel, eventually, Programs } from '../integration/process-fixture.ts';

describe('the example for Fastify @slow', function fastify() {
  this.timeout(180_000);
  let programs: Programs;
  before(() => void (programs = new Programs()));
  after(() => programs.stop());

  it('calls a service, publishes an event, shows the metrics, and shuts down gracefully at SIGTERM', async () => {
    const app = programs.runFile('app', ['examples/fastify/main.ts'], { PORT: '0', CLUSTER_LABEL: drawLabel() });
    const [, url = ''] = await app.until(/^listening at (\S+)\n/m, 0, 120_000);

    assert.deepEqual(await (await fetch(`${url}/prices/tea`)).json(), { cents: 350 });
    const unknown = await fetch(`${url}/prices/jam`);
    assert.deepEqual([unknown.status, await unknown.json()], [404, { error: 'not-found' }]);

    assert.equal((await fetch(`${url}/orders/tea`, { method: 'POST' })).status, 204);
    await app.until(/^ordered: tea$/m);
    assert.match(await (await fetch(`${url}/metrics`)).text(), /^scalebus_rpc_calls_total [1-9]/m);

    // Windows has no signals: it would kill the process at once.
    if (process.platform === 'win32') return;
    const headers = { 'content-type': 'application/json', expect: '100-continue' };
    const open = request(`${url}/orders/tea`, { method: 'POST', headers, agent: new Agent({ keepAlive: true }) });
    await once(open, 'continue');
    app.kill('SIGTERM');
    const isClosing = (): Promise<boolean> =>
      fetch(`${url}/metrics`).then(
        ({ ok }) => !ok,
        () => true,
      );
    await eventually('the server closes', isClosing, 60_000);
    const [answer] = (await once(open.end('{}'), 'response')) as [IncomingMessage];
    assert.deepEqual([answer.statusCode, answer.headers.connection], [204, 'close']);
    assert.equal(await app.exit(), 0);
    assert.equal(app.errors, '');
  });
});
