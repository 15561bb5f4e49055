import { deepEqual, ok } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { gzipSync } from 'node:zlib';
import { build } from 'esbuild';
import { chromium } from 'playwright-core';
import { createConsole, createNode } from '../../src/index.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { skipWithout } from './needs.ts';

describe('scalebus/browser in Chromium', () => {
  it('runs the page of the guide, and is small', async function run() {
    this.timeout(90_000);
    skipWithout(this, ['chromium', '--version']);
    const { outputFiles } = await build({
      entryPoints: ['src/clients/browser/index.ts'],
      bundle: true,
      minify: true,
      format: 'esm',
      write: false,
    });
    const script = outputFiles[0]?.text ?? '';
    ok(gzipSync(script).length < 10_400);
    let html = readNamedBlock('docs/guide/clients.md', 'page');
    const site = createServer(({ url }, response) => {
      response
        .setHeader('content-type', url === '/' ? 'text/html' : 'text/javascript')
        .end(url === '/' ? html : script);
    })
      .listen(0, '127.0.0.1')
      .unref();
    await once(site, 'listening');
    const origin = `http://127.0.0.1:${(site.address() as AddressInfo).port}`;
    const node = createNode({ port: 0, seeds: [], logger: false });
    const browser = await chromium.launch({
      executablePath: execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim(),
    });
    try {
      await node.start();
      const http = createConsole(node, { listen: '127.0.0.1:0', origins: [origin] });
      await http.start();
      html = html.replace('http://127.0.0.1:7780', http.url).replace('TOKEN', http.token);
      const page = await browser.newPage();
      const errors: unknown[] = [];
      page.on('pageerror', (error) => errors.push(error));
      await page.goto(origin);
      await page.getByText('/chat/page: hello').waitFor();
      node.bus.publish('/chat/shell', '<b>hi</b>');
      await page.getByText('/chat/shell: <b>hi</b>').waitFor();
      deepEqual(errors, []);
    } finally {
      await Promise.all([browser.close(), node.stop()]);
      site.close();
    }
  });
});
