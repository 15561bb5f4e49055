import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { installTimeoutMs, UserFolder } from '../package/user-folder.ts';
import { startShop } from './languages/shop-cluster.ts';

describe('the WebSocket client of rsocket-js', function rsocketJs() {
  this.timeout(installTimeoutMs);

  it('calls a service on another node with a token, as languages.md shows', async () => {
    const [folder, cluster] = [new UserFolder(), await startShop()];
    try {
      const packages = ['rsocket-core', 'rsocket-composite-metadata', 'rsocket-websocket-client'];
      folder.write('package.json', '{}');
      await folder.type(`npm install ws ${packages.map((name) => `${name}@1.0.0-alpha.3`).join(' ')}`);
      folder.write('price.mjs', readFileSync(cluster.save('price.mjs'), 'utf8'));
      const { stdout } = await cluster.run(process.execPath, join(folder.path, 'price.mjs'));
      assert.equal(stdout, '{"cents":350}\n');
    } finally {
      await cluster.stop();
      folder.remove();
    }
  });
});
