import assert from 'node:assert/strict';
import { createProgram } from '../../../src/cli/commands.ts';
import { textToBytes } from '../../../src/base/text.ts';
import { productsOf } from '../../../src/features/devices/api/node-products.ts';
import { loadProducts } from '../../../src/index.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { pem } from '../access/site.ts';
import { eventually } from '../process-fixture.ts';
import { codeOf, nextMessage, RealBrokers } from '../real-brokers.ts';
import { dataKey } from '../../fixtures/data-key.ts';

const readBlock = (name: string): string => readNamedBlock('docs/guide/provisioning.md', name);
const commands = readBlock('rotate');

describe('the guide to provisioning', function () {
  this.timeout(120_000);
  const brokers = new RealBrokers();
  const secret = 'from-the-factory-2030';

  for (const source of ['${PRODUCT_BOILER}', '!file secret.txt']) {
    it(`gives a device a password, and another one after a reset, with the secret ${source}`, async () => {
      process.env['PRODUCT_BOILER'] = secret;
      brokers.onEnd(() => delete process.env['PRODUCT_BOILER']);
      brokers.file('secret.txt', secret);
      const options = { registry: true, data: brokers.file('data'), dataKey };
      const { node, url } = await brokers.start({ devices: true, logins: [{ kind: 'devices' }] }, options);
      const type = async (words: readonly string[]): Promise<void> => {
        const terminal = new KeptTerminal();
        const code = await createProgram(terminal).run([...words, '--node', node.address, '--timeout', '60000']);
        assert.equal(code, 0, terminal.notes.join('\n'));
      };
      const connect = (password: string) => brokers.connect(url, { username: 'boiler/b1', password });
      const provision = async (): Promise<string> => {
        const client = await connect(secret);
        await client.subscribeAsync('boiler/b1/answer/provision');
        const answer = nextMessage(client);
        client.publish('boiler/b1/ask/provision', '{}');
        const [, password = ''] = /"password":"(\w+)"/.exec(await answer) ?? [];
        await connect(password);
        return password;
      };
      const file = brokers.file('boiler.yaml', readBlock('product').replace('${PRODUCT_BOILER}', source));
      await type(['apply', '-f', file, '--wait']);
      const first = await provision();
      assert.equal(await codeOf(connect(secret)), 0x86);
      await type(readBlock('reset').split(' ').slice(1));
      await provision();
      assert.equal(await codeOf(connect(first)), 0x86);
    });
  }

  it('gives a device with a certificate an entry at its first message', async () => {
    const tls = { cert: pem('node-a'), key: pem('node-a-key'), ca: pem('boiler') };
    const { node, url } = await brokers.start({
      devices: true,
      listen: 'mqtts://127.0.0.1:0',
      tls,
      logins: [{ kind: 'certificate' }],
    });
    await loadProducts(node, [{ file: 'boiler.yaml', text: 'ifUnknown: register' }]);
    const device = await brokers.connect(url, { ca: pem('cluster-ca'), cert: pem('boiler'), key: pem('boiler-key') });
    await device.publishAsync('boiler/certified/report', '{}', { qos: 1 });
    await eventually('the entry', async () => (await node.devices.get('boiler/certified')).registered);
  });
});

describe('the commands that rotate secrets', function () {
  this.timeout(120_000);
  const brokers = new RealBrokers();

  it('work as the guide says', async () => {
    const { node } = await brokers.start({ devices: true }, { registry: true, data: brokers.file('data'), dataKey });
    const text = 'kind: product\nname: boiler\nprovisioning: { secret: from-the-factory-2030 }';
    await node.resources.apply([{ file: 'boiler.yaml', text }]);
    await node.devices.put('boiler/b1', { secrets: { password: 'old' } });
    await node.devices.put('boiler/b2', { secrets: { accessToken: 'OLD' } });
    const printed: string[] = [];
    for (const line of commands.split('\n')) {
      const terminal = new KeptTerminal();
      const args = [...line.split(' ').slice(1), '--node', node.address, '--timeout', '60000'];
      assert.equal(await createProgram(terminal).run(args), 0, terminal.notes.join('\n'));
      assert.match(terminal.lines.join('\n'), /^\w+\nthe old secret ends at /);
      printed.push(terminal.lines.join('\n').split('\n')[0] ?? '');
    }
    const [password = '', token = '', ofProduct] = printed;
    const logIn = async (user: string | undefined, secret: string): Promise<string> => {
      const attempt = {
        clientId: 'c',
        remote: '',
        certificate: undefined,
        user,
        password: textToBytes(secret),
        isToken: user === undefined,
      };
      return (await node.devices.authenticate(attempt)).kind;
    };
    for (const secret of ['old', password]) assert.equal(await logIn('boiler/b1', secret), 'admitted');
    for (const secret of ['OLD', token]) assert.equal(await logIn(undefined, secret), 'admitted');
    const secrets = () => productsOf(node).find('boiler')?.provisioning?.secrets ?? [];
    await eventually('the new secret of the product', async () => secrets()[0]?.text === ofProduct);
    assert.equal(Math.round(((secrets()[1]?.untilMs ?? 0) - Date.now()) / 86_400_000), 90);
  });
});
