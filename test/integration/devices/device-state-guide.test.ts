import assert from 'node:assert/strict';
import { stripVTControlCharacters } from 'node:util';
import { createProgram } from '../../../src/cli/commands.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { eventually } from '../process-fixture.ts';
import { codeOf, nextDisconnect, nextMessage, RealBrokers } from '../real-brokers.ts';

const readBlock = (name: string): string => readNamedBlock('docs/guide/device-state.md', name);
const [file, directory, commands] = [readBlock('csv'), readBlock('directory'), readBlock('commands')];

describe('the guide to managing devices', function () {
  this.timeout(240_000);
  const brokers = new RealBrokers();

  it('imports devices, which log in to the broker, get their queued commands and can be kicked', async () => {
    const { node, url } = await brokers.start({ devices: true, logins: [{ kind: 'devices' }] });
    const path = brokers.file('devices.csv', file);
    const type = async (lines: string): Promise<string> => {
      const terminal = new KeptTerminal();
      for (const line of lines.replaceAll(/npx scalebus device |'/g, '').split('\n')) {
        const words = line.split(' ').map((word) => (word === 'devices.csv' ? path : word));
        await createProgram(terminal).run(['device', ...words, '--node', node.address, '--timeout', '60000']);
      }
      return stripVTControlCharacters([...terminal.lines, ...terminal.notes].join('\n'));
    };
    assert.match(
      await type(directory),
      /^2 added.*\nboiler\/008 changed\nboiler\/007 +unknown +site=north\nboiler\/008 changed\nremoved/,
    );
    assert.match(await type('import devices.csv\nimport devices.csv'), /\n0 added, 0 changed, 2 unchanged, 0 bad/);
    assert.match(await type(commands), /^kept as \S+\nboiler\/007 +kept as/);

    assert.equal(await codeOf(brokers.connect(url, { username: 'boiler/007', password: 'second-secret' })), 0x86);
    const device = await brokers.connect(url, { username: 'boiler/007', password: 'first-secret' });
    assert.notEqual(await codeOf(device.subscribeAsync('#')), 0);
    assert.equal(await codeOf(device.publishAsync('boiler/007/report', '{', { qos: 1 })), 0x99);
    const command = nextMessage(device);
    await device.subscribeAsync('boiler/007/command/+', { qos: 1 });
    assert.match(await command, /^boiler\/007\/command\/restart/);
    await device.publishAsync('boiler/007/report', '{"temperature":21.5}', { qos: 1 });
    const shown = /online.*temperature = 21.5.*refused: its secret is wrong.*unreadable.*restart: sent/s;
    await eventually('the log has the command', async () => shown.test(await type('info boiler/007')));
    const kicked = nextDisconnect(device);
    await type('kick boiler/007');
    assert.equal((await kicked).reasonCode, 0x87);
    assert.match(await type('command boiler/007 fan'), /offline/);
  });
});
