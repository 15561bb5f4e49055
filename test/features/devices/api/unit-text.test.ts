import assert from 'node:assert/strict';
import { unitToText } from '../../../../src/features/devices/api/unit-text.ts';

describe('the display form of a unit', () => {
  it('is the common symbol for a known code, and any other string unchanged', () => {
    const units = ['Cel', 'degreeCelsius', 'ug/m3', 'm3/h', 'm/s2', 'kWh', 'units', 'Cells', 'mmH2O', 'constructor'];
    assert.equal(units.map(unitToText).join(' '), '°C °C µg/m³ m³/h m/s² kWh units Cells mmH2O constructor');
  });
});
