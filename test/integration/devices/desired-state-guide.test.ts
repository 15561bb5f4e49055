import assert from 'node:assert/strict';
import { stripVTControlCharacters } from 'node:util';
import { createProgram } from '../../../src/cli/commands.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { RealBrokers } from '../real-brokers.ts';

const commands = readNamedBlock('docs/guide/wanted-state.md', 'commands');

describe('the guide to desired state', function guide() {
  this.timeout(240_000);
  const brokers = new RealBrokers();

  it('brings an MQTT device to its desired values, and names a device that rejects them', async () => {
    const { node, url } = await brokers.start({ devices: true });
    let code: number | undefined;
    const type = async (lines: string): Promise<string> => {
      const terminal = new KeptTerminal();
      for (const line of lines.replaceAll(/npx scalebus device |'/g, '').split('\n')) {
        code = await createProgram(terminal).run([
          'device',
          ...line.split(' '),
          '--node',
          node.address,
          '--timeout',
          '60000',
        ]);
      }
      return stripVTControlCharacters([...terminal.lines, ...terminal.notes].join('\n'));
    };
    const device = await brokers.connect(url, {});
    device.on('message', (_topic, payload) => {
      const { id, input } = JSON.parse(String(payload)) as { id: string; input: object };
      device.publish('boiler/b1/reply', JSON.stringify('fan' in input ? { id, error: 'no fan' } : { id }));
      if (!('fan' in input)) device.publish('boiler/b1/report', JSON.stringify(input));
    });
    await device.subscribeAsync('boiler/b1/command/+', { qos: 1 });
    assert.match(
      await type(commands),
      /\n1 in sync, 0 pending, 0 away, 0 refused\nboiler\/\* +{"limit":80,"mode":"eco"}\nsite=north +{"limit":70}\nremoved the desired.*no device matches/s,
    );
    assert.match(
      await type('want boiler/b1 {"fan":1} --tolerance 0.5 --wait 1m'),
      /"tolerance":0.5.*1 refused.*--wanted refused/s,
    );
    assert.notEqual(code, 0);
    assert.match(await type('info boiler/b1'), /wanted refused.*wanted +fan = 1.*refused .*no fan/s);
    assert.match(
      await type('want boiler/b1 fan\nunwant site=north\nwanted boiler/b1'),
      /"fan":1.*JSON object.*has no desired values/s,
    );
  });
});
