/** Examples that need libraries which this project does not have, or has in a newer version. */
import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { readNamedBlock } from '../docs/snippets.ts';
import { startMailServer } from '../features/rules/steps/outside-servers.ts';
import { installTimeoutMs, packInto, UserFolder } from './user-folder.ts';

describe('the package alongside other libraries', function libraries() {
  this.timeout(installTimeoutMs);
  let folder: UserFolder;

  before(async () => {
    // The project is copied to its place, as for a machine without internet.
    const first = new UserFolder();
    folder = new UserFolder();
    try {
      await first.type(`npm install ${await packInto(first)} prom-client@15 nodemailer@6.9.0`);
      cpSync(first.path, folder.path, { recursive: true, verbatimSymlinks: true });
    } finally {
      first.remove();
    }
  });
  after(async () => {
    await folder.stop();
    folder.remove();
  });

  it('runs its CLI in a copy of the project directory', async () => {
    assert.match(await folder.type('npx --offline scalebus --version'), /\d+\.\d+\.\d+/);
  });

  it('exports its metrics to prom-client, as the guide shows', async () => {
    const example = readNamedBlock('docs/guide/programs.md', 'prom-client');
    folder.write(
      'metrics.mts',
      `${example.replace('({ metrics })', "({ metrics, port: 0, seeds: [], registry: true, data: 'data' })")}
await node.start();
await node.registry.put('/a', '1');
node.parts.metrics.histogram('scalebus_test_seconds', 'A module can make one.').observe(1);
console.log(await register.metrics(), 'own:', node.metricsText().length);
await node.stop();`,
    );
    const printed = await folder.type('node metrics.mts 2>&1');
    for (const kind of ['counter', 'gauge', 'histogram']) {
      assert.match(printed, new RegExp(`TYPE scalebus_\\w+ ${kind}`));
    }
    assert.match(printed, /^scalebus_\w+_total\S* [1-9]/m);
    assert.match(printed, /own: 0$/m);
  });

  it('sends mail with the oldest supported nodemailer', async () => {
    const mail = await startMailServer();
    try {
      const fields = `server: 'smtp://${mail.host}', from: a@x.test, to: b@x.test`;
      folder.write(
        'r.yaml',
        `{ name: r, from: /in, steps: [{ notify: { mail: { ${fields} }, text: hot } }, { to: /out }] }`,
      );
      folder.write(
        'mail.mjs',
        `import { createNode, startRules } from 'scalebus';
const node = createNode({ port: 0, seeds: [] });
await node.start();
await startRules(node, ['r.yaml']);
node.bus.subscribe('/out', () => void node.stop());
node.bus.publish('/in', 1);`,
      );
      await folder.type('node mail.mjs');
      assert.ok(mail.got.includes('Subject: hot'), mail.got.join('\n'));
    } finally {
      mail.close();
    }
  });
});
