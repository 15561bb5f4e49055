/** The tutorial "My devices exist already" as a person types it, with the packed package. Only its ports are others. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readNamedBlock } from '../docs/snippets.ts';
import { eventually, type Program } from '../integration/process-fixture.ts';
import { OwnPorts } from '../integration/project/own-ports.ts';
import { skipWithout } from '../servers/needs.ts';
import { installTimeoutMs, packInto, UserFolder } from './user-folder.ts';

const tutorial = 'docs/tutorials/existing-devices.md';
const waitMs = 120_000;

describe('the tutorial about existing devices', function existing() {
  this.timeout(installTimeoutMs);
  this.bail(true);
  let folder: UserFolder | undefined;
  let ports: OwnPorts;
  let dev: Program;

  const block = (name: string): string => ports.inText(readNamedBlock(tutorial, name));
  const user = (): UserFolder => (folder ??= new UserFolder());
  /** `npx` would only find this file, and takes as long as most commands. */
  const toScript = (lines: string): string =>
    `set -e; export XDG_CONFIG_HOME='${user().path}/config'\n${lines.replaceAll('npx scalebus', 'node_modules/.bin/scalebus')}`;
  const type = (lines: string): Promise<string> => user().type(toScript(lines));
  const prints = (text: string): Promise<unknown> => dev.until(new RegExp(text), 0, waitMs);
  const shows = (name: string, pattern: RegExp): Promise<void> =>
    eventually(`${String(pattern)} from ${name}`, async () => pattern.test(await type(block(name))), waitMs);

  before(async function install() {
    skipWithout(this, ['which', 'mosquitto_pub']);
    ports = await OwnPorts.draw([7700, 7780, 1883]);
    await user().type(`npm init -y && npm install ${await packInto(user())}`);
    await user().isolate();
  });
  after(async () => {
    await folder?.stop();
    folder?.remove();
  });

  it('tests the profile, and starts', async () => {
    await type(block('init'));
    user().write('profile.yaml', block('profile.yaml'));
    assert.match(await type(block('try')), /^report fridge\/f1 {"temperature":4.5/);
    user().write('node.yaml', block('node.yaml'));
    user().write('resources/fridge.yaml', block('fridge.yaml'));
    dev = user().start(toScript(`exec ${block('dev')}`));
    await prints('Ctrl-C stops');
  });

  it('imports the spreadsheet, and its corrected row', async () => {
    user().write('secrets/fleet.csv', block('fleet.csv'));
    await assert.rejects(type(block('import')), ({ message }: Error) => message.includes(block('refused')));
    user().write('secrets/fleet.csv', block('fleet.csv').replace('1O', '10'));
    assert.match(await type(block('import')), /1 added, 0 changed, 3 unchanged/);
    assert.match(await type('npx scalebus device ls --search dairy'), /^fridge\/f1 .*"Dairy".*\n$/);
  });

  it("accepts readings only from the device's own login, and checks them against the device's own limit", async () => {
    await assert.rejects(type(block('report').replace('pw-of-f1', 'pw-of-g1')), /refused/i);
    await type(block('report'));
    await prints(block('raised'));
    // The export shows below that the history has not got this reading.
    const [time, first = ''] = block('report').split('\n');
    await type(`${time}\n${first.replace('cold/f1', 'cold/f2').replace('4.5', '40')} || true`);
    await shows('why', /fridge\/f1 .*may not publish on cold\/f2\/data/);
  });

  it('shows the account of a site only its own alarms, by display name', async () => {
    await type(block('password'));
    user().write('resources/north.yaml', block('north.yaml'));
    await prints('account/north created');
    for (const id of ['f1', 'f2', 'f3']) await prints(`alarm offline ${id} raised`);
    await shows('alarms', /offline f2/);
    const alarms = (await type(block('alarms'))).match(/^\S+ f\d \S*/gm);
    assert.deepEqual(alarms, ['offline f1 "Dairy"', 'offline f2 "Fish"', 'too-warm f2 "Fish"']);
  });

  it("exports the readings of the site with the devices' timestamps", async () => {
    await type(block('export'));
    const rows = readFileSync(join(user().path, 'audit.csv'), 'utf8').trim().split(/\r?\n/);
    assert.deepEqual(
      rows.map((row) => row.replace(/[\d-]{10}T00:00:00\.000\+0[12]:00/, 'midnight')),
      ['device,time,temperature', 'fridge/f1,midnight,4.5', 'fridge/f2,midnight,3.5'],
    );
  });

  it('clears the alarm at the next reading, and stops', async () => {
    await type(block('report').replace('+%F) 00:00:00', "'+%F %T')"));
    await prints('alarm offline f2 cleared');
    dev.kill('SIGINT');
    assert.equal(await dev.exit(waitMs), 0, dev.errors);
  });
});
