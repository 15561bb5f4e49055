import assert from 'node:assert/strict';
import { createProgram } from '../../../src/cli/commands.js';
import { textToBytes } from '../../../src/core/text.js';
import { productsOf } from '../../../src/features/devices/api/node-products.js';
import { KeptTerminal } from '../../cli/cli-fixture.js';
import { readNamedBlock } from '../../docs/snippets.js';
import { eventually } from '../process-fixture.js';
import { RealBrokers } from '../real-brokers.js';

const commands = readNamedBlock('docs/guide/provisioning.md', 'rotate');

describe('the commands that rotate secrets', function () {
  this.timeout(120_000);
  const brokers = new RealBrokers();

  it('work as the guide says', async () => {
    const { node } = await brokers.start({ devices: true }, { registry: true, data: brokers.file('data') });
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
