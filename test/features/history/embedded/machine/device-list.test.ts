import assert from 'node:assert/strict';
import { finishNow } from '../../../../../src/base/time/slices.ts';
import { DeviceList } from '../../../../../src/features/history/embedded/machine/device-list.ts';

describe('the device list of a history', () => {
  it('does not restore a device that is removed meanwhile, unless it reports again', () => {
    const list = new DeviceList();
    const restore = list.beginRestoring();
    for (const device of ['a/removed', 'a/back']) list.remove(device);
    list.recordDay('a/back', 1);
    for (const device of ['a/removed', 'a/back', 'a/kept']) restore(device, 2);
    assert.deepEqual(finishNow(list.list(0)), ['a/back', 'a/kept']);
  });
});
