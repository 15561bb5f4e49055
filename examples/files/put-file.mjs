// Stores a file with nothing but the HTTP API: `node put-file.mjs PATH NAME`, with SCALEBUS_NODE and SCALEBUS_TOKEN.
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';

const [path, name] = process.argv.slice(2);
const pieceBytes = 512 * 1024;

async function post(step, body) {
  const response = await fetch(new URL(`api/files/${step}`, process.env.SCALEBUS_NODE), {
    method: 'POST',
    headers: { authorization: `Bearer ${process.env.SCALEBUS_TOKEN}`, 'content-type': 'application/json' },
    body: JSON.stringify({ name, ...body }),
  });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

const bytes = readFileSync(path);
const sha256 = createHash('sha256').update(bytes).digest('hex');
const { upload, offset: stored } = await post('begin', { size: bytes.length, sha256, resume: true });
for (let offset = stored; offset < bytes.length; offset += pieceBytes) {
  await post('write', { upload, offset, base64: bytes.toString('base64', offset, offset + pieceBytes) });
}
console.log(await post('finish', { upload, size: bytes.length }));
