import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { toFileName, type UploadCalls, uploadFile } from '../../../../web/views/rollouts/upload-file.ts';

describe('an upload from the console', () => {
  async function upload(size: number, { expected = '', stopsAt = '' } = {}, made: string[] = []): Promise<string[]> {
    const stop = new AbortController();
    const note = async (call: string): Promise<{ upload: string; offset: number }> => {
      made.push(call);
      if (call === stopsAt) stop.abort();
      return { upload: 'u', offset: 0 };
    };
    const calls: UploadCalls = {
      begin: () => note('begin'),
      write: ({ offset }) => note(`write ${offset}`),
      finish: () => note('finish'),
      abort: () => note('abort'),
    };
    const file = new Blob([new Uint8Array(size)]);
    await uploadFile(calls, {
      name: 'f',
      file,
      expectedSha256: expected,
      signal: stop.signal,
      onProgress: () => undefined,
    });
    return made;
  }

  it('accepts an empty file, and an uppercase checksum', async () => {
    assert.deepEqual(await upload(0, { expected: createHash('sha256').digest('hex').toUpperCase() }), [
      'begin',
      'finish',
    ]);
  });

  it('sends nothing if the checksum does not match', async () => {
    const made: string[] = [];
    await assert.rejects(upload(1, { expected: '0'.repeat(64) }, made), /not the one that you expect/);
    assert.deepEqual(made, []);
  });

  it('deletes what it has sent when it is stopped', async () => {
    assert.deepEqual(await upload(600_000, { stopsAt: 'write 0' }), ['begin', 'write 0', 'abort']);
  });

  it('suggests a file name that the store accepts', () => {
    assert.equal(toFileName('.Kessel größe (2).bin'), 'Kessel-gr-e-2-.bin');
  });
});
