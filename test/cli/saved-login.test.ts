import assert from 'node:assert/strict';
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { findLogin, loginPath, saveLogin } from '../../src/cli/login/saved-login.ts';

describe('a saved login', () => {
  afterEach(() => mock.restoreAll());

  for (const [url, isGlobal] of [
    ['http://127.0.0.1:7780/', false],
    ['http://[::1]:7780/', false],
    ['https://console.example/', true],
  ] as const) {
    it(`at ${url} applies ${isGlobal ? 'in every project' : 'in another project only if it is named'}`, () => {
      using home = mkdtempDisposableSync(join(tmpdir(), 'scalebus-login-'));
      const env = { XDG_CONFIG_HOME: home.path };
      saveLogin(loginPath(env), { url, token: 'secret' });
      assert.equal(findLogin(env, undefined, undefined)?.url, url);
      mock.method(process, 'cwd', () => home.path);
      assert.equal(findLogin(env, undefined, undefined)?.url, isGlobal ? url : undefined);
      assert.equal(findLogin(env, url, undefined)?.token, 'secret');
    });
  }
});
