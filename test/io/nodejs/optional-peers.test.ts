import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build } from 'esbuild';
import { type findPeerError, loadPeer } from '../../../src/io/nodejs/optional-peers.ts';
import { UserFolder } from '../../package/user-folder.ts';

describe('an optional package', () => {
  let folder: UserFolder;
  /** The loader of a program in the folder. */
  let load: typeof loadPeer;
  let findError: typeof findPeerError;

  const install = (name: string, version: string, code = `exports.version = '${version}';`): void => {
    folder.write(`node_modules/${name}/package.json`, JSON.stringify({ name, version, main: 'index.js' }));
    folder.write(`node_modules/${name}/index.js`, code);
  };

  beforeEach(async () => {
    folder = new UserFolder();
    const outfile = join(folder.path, 'loader.mjs');
    const entryPoints = ['src/io/nodejs/optional-peers.ts'];
    await build({ entryPoints, outfile, bundle: true, packages: 'external', format: 'esm', platform: 'node' });
    ({ loadPeer: load, findPeerError: findError } = (await import(pathToFileURL(outfile).href)) as {
      loadPeer: typeof loadPeer;
      findPeerError: typeof findPeerError;
    });
  });
  afterEach(() => folder.remove());

  it('that is missing is named, with the advice to restart', async () => {
    const message = /this bridge needs a client library: npm install pg@8, then restart the node$/;
    await assert.rejects(load('pg', 'this bridge'), { code: 'invalid-options', message });
  });

  it('is checked before its first use, without being loaded', async () => {
    assert.match(String(await findError('nodemailer', 'mail')), /^mail needs a client library: npm install nodemailer/);
    install('nodemailer', '6.0.0');
    assert.match(String(await findError('nodemailer', 'mail')), /^mail does not work with nodemailer 6.0.0/);
    install('nodemailer', '10.0.0', "throw new Error('loaded');");
    assert.equal(await findError('nodemailer', 'mail'), undefined);
  });

  it('that is too old is refused, and an upgrade is picked up without a restart', async () => {
    install('pg', '8.9.0');
    const message = /this registry does not work with pg 8.9.0: npm install pg@8$/;
    await assert.rejects(load('pg', 'this registry'), { code: 'invalid-options', message });
    install('pg', '8.11.0');
    assert.deepEqual(await load('pg', 'this registry'), { version: '8.11.0' });
  });

  it('is refused below the version that the guide names', async () => {
    const table = readFileSync('docs/guide/getting-started.md', 'utf8');
    for (const [peer, name] of [
      ['pg', 'pg'],
      ['mysql', 'mysql2'],
      ['redis', '@redis/client'],
      ['kafka', '@platformatic/kafka'],
      ['nodemailer', 'nodemailer'],
      ['serialport', 'serialport'],
    ] as const) {
      const [, major, minor = '0'] = new RegExp(`\`${name}\` \\| from (\\d+)(?:\\.(\\d+))?`).exec(table) ?? [];
      install(name, minor === '0' ? `${Number(major) - 1}.99.0` : `${major}.${Number(minor) - 1}.99`);
      await assert.rejects(load(peer, 'it'), /does not work with/, name);
      install(name, `${major}.${minor}.0`);
      await load(peer, 'it');
    }
  });

  it('keeps working when another version replaces it on disk', async () => {
    install('pg', '10.0.0');
    const first = await load('pg', 'this bridge');
    install('pg', '7.0.0');
    assert.equal(await load('pg', 'this bridge'), first);
  });

  it('of an incompatible later major version is refused, also as a prerelease', async () => {
    install('rsocket-core', '1.0.0-alpha.3');
    await assert.rejects(load('rsocket', 'it'), /rsocket-core 1.0.0-alpha.3: npm install rsocket-core@0.0.27$/);
  });

  it('that fails to load reports the reason, and the version to install', async () => {
    install('@platformatic/kafka', '1.99.0', "throw new Error('needs a newer Node.js');");
    await assert.rejects(load('kafka', 'it'), /needs a newer Node.js.*npm install @platformatic\/kafka@2/);
  });

  it('may be installed in any version', () => {
    const { peerDependencies } = JSON.parse(readFileSync('package.json', 'utf8')) as { peerDependencies: object };
    const narrow = Object.entries(peerDependencies).filter(
      ([name, range]) => range !== '*' && !name.startsWith('@nestjs/'),
    );
    assert.deepEqual(narrow, []);
  });

  it('is loaded in the version of this checkout', async () => {
    assert.equal(typeof (await loadPeer('nodemailer', 'mail')).createTransport, 'function');
  });
});
