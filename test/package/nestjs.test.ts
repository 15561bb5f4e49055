import assert from 'node:assert/strict';
import { readNamedBlock } from '../docs/snippets.js';
import { installTimeoutMs, packInto, UserFolder } from './user-folder.js';

const page = 'docs/guide/nestjs.md';
const examples = ['module', 'transport'];
const compiler = 'npx tsc --ignoreConfig --strict --skipLibCheck --target es2022 --types node';
const decorators = '--experimentalDecorators --emitDecoratorMetadata';

describe('the NestJS guide', function nestGuide() {
  this.timeout(installTimeoutMs);
  let folder: UserFolder;

  before(async () => {
    folder = new UserFolder();
    await folder.type(`npm install ${await packInto(folder)} typescript@6 @types/node@20 reflect-metadata`);
  });
  after(async () => {
    await folder.stop();
    folder.remove();
  });

  for (const [version, extension] of [
    [10, 'cts'],
    [12, 'mts'],
  ] as const) {
    it(`runs with NestJS ${version} as .${extension}`, async () => {
      const packages = ['common', 'core', 'microservices'].map((name) => `@nestjs/${name}@${version}`);
      await folder.type(`npm install --legacy-peer-deps ${packages.join(' ')}`);
      for (const name of examples) {
        const text = readNamedBlock(page, name);
        // The nodes must not join other nodes of this machine.
        folder.write(`${name}.${extension}`, text.replace('({ name:', '({ port: 0, seeds: [], name:'));
      }
      await folder.type(`${compiler} ${decorators} --module node16 *.${extension}`);
      for (const name of examples) {
        const printed = await folder.type(`node ${name}.${extension.replace('ts', 'js')}`);
        assert.ok(printed.includes(readNamedBlock(page, `${name}-output`)), printed);
      }
    });
  }
});
