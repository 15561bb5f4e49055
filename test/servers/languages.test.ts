import assert from 'node:assert/strict';
import { dirname } from 'node:path';
import { pathToFileURL } from 'node:url';
import { password, type ShopCluster, startShop } from './languages/shop-cluster.ts';
import { skipWithout } from './needs.ts';

const python = process.env['CLIENTS_PYTHON'] ?? 'python3';
const price = '{"cents":350}\n';

describe('the examples of languages.md, with a token and a service on another node', function examples() {
  this.timeout(300_000);
  let shop: ShopCluster;
  before(async () => {
    shop = await startShop();
  });
  after(() => shop.stop());

  it('call by RSocket from Python, also with a password', async function rsocket() {
    skipWithout(this, [python, '-c', 'import rsocket']);
    assert.equal((await shop.run(python, shop.save('call.py'))).stdout, price);
    const simple = shop.save('call.py', (text) =>
      text.replaceAll('_bearer', '_simple').replace('os.environ["SCALEBUS_TOKEN"]', `"billing", "${password}"`),
    );
    assert.equal((await shop.run(python, simple)).stdout, price);
  });

  it('call, append, read and start a job with a Python client that is generated without a warning', async function generated() {
    skipWithout(this, [python, '-c', 'import openapi_python_client']);
    const script = shop.save('generate.sh', (text) => `PATH="${dirname(python)}:$PATH"\n${text} --fail-on-warning`);
    await shop.run('sh', '-e', script);
    const { stdout } = await shop.run(python, shop.save('generated.py'));
    assert.equal(stdout, '350\nanna 1874512345678901249\nTrue\n');
  });

  it('call by HTTP from Go', async function go() {
    // A new machine first compiles the standard library.
    this.timeout(620_000);
    skipWithout(this, ['go', 'version']);
    assert.equal((await shop.run('go', 'run', shop.save('price.go'))).stdout.trim(), price.trim());
  });

  it('call from a serverless function', async () => {
    const client = new URL('../../src/clients/http/index.ts', import.meta.url).href;
    const path = shop.save('handler.mjs', (text) =>
      text.replace('scalebus/client', client).replace("process.env['SCALEBUS_TOKEN']", `'${shop.token}'`),
    );
    const loaded: { handler(): Promise<unknown> } = await import(pathToFileURL(path).href);
    assert.deepEqual(await loaded.handler(), { cents: 350 });
  });
});
