import assert from 'node:assert/strict';
import { readNamedBlock } from '../docs/snippets.ts';
import { installTimeoutMs, packInto, UserFolder } from './user-folder.ts';

const page = 'docs/guide/nestjs.md';
const examples = ['module', 'declared', 'transport'];
const compiler = 'npx tsc --ignoreConfig --strict --skipLibCheck --target es2022 --types node';
const decorators = '--experimentalDecorators --emitDecoratorMetadata';

/** An application that serves HTTP and messages, injects a client, and stops its node at a signal. */
const hybrid = `
import { Controller } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { MessagePattern } from '@nestjs/microservices';
import { lastValueFrom } from 'rxjs';
import { nodeToken, ScalebusModule } from 'scalebus/nestjs';
import { ScalebusClient, ScalebusServer } from 'scalebus/nestjs/microservices';

class Twice { twice(number) { return 2 * number; } }
MessagePattern('twice')(Twice.prototype, 'twice', Object.getOwnPropertyDescriptor(Twice.prototype, 'twice'));
Controller()(Twice);
const app = await NestFactory.create({
  module: class App {},
  imports: [ScalebusModule.forRoot({ port: 0, seeds: [] })],
  controllers: [Twice],
  providers: [{ provide: 'MATH', inject: [nodeToken], useFactory: (node) => new ScalebusClient({ node }) }],
}, { logger: false });
const node = app.get(nodeToken);
app.connectMicroservice({ strategy: new ScalebusServer({ node }) });
app.enableShutdownHooks();
await app.startAllMicroservices();
await app.listen(0, '127.0.0.1');
node.parts.onStop('test', () => console.log('the node stops'));
console.log('the answer is', await lastValueFrom(app.get('MATH').send('twice', 21)));
`;

describe('the NestJS guide', function nestGuide() {
  this.timeout(installTimeoutMs);
  let folder: UserFolder;

  before(async () => {
    folder = new UserFolder();
    await folder.type(`npm install ${await packInto(folder)} typescript@6 @types/node@26 reflect-metadata`);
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
      const packages = ['common', 'core', 'microservices', 'platform-express'].map(
        (name) => `@nestjs/${name}@${version}`,
      );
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
      folder.write('hybrid.mjs', hybrid);
      const program = folder.start('exec node hybrid.mjs');
      await program.until(/^the answer is 42$/m, 0, 60_000);
      program.kill('SIGTERM');
      await program.until(/^the node stops$/m);
    });
  }
});
