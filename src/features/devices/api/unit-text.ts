/** Maps UCUM and SenML codes, and DTDL and JetLinks unit names, to the symbols that people recognize. */
const symbols: ReadonlyMap<string, string> = new Map(
  Object.entries({
    '°C': ['Cel', 'degC', 'degreeCelsius', 'celsiusDegrees'],
    '°F': ['[degF]', 'degF', 'degreeFahrenheit', 'fahrenheit'],
    '°': ['deg', 'degreeOfArc', 'lat', 'lon'],
    '%': ['percent', '/100'],
    '% RH': ['%RH'],
    '‰': ['[ppth]', '/1000'],
    ppm: ['[ppm]'],
    ppb: ['[ppb]'],
    psi: ['[psi]'],
    Ω: ['Ohm', 'ohm'],
    kΩ: ['kOhm'],
    Wh: ['W.h', 'wattHour'],
    kWh: ['kW.h', 'kilowattHour'],
    K: ['kelvin'],
    V: ['volt'],
    A: ['ampere'],
    W: ['watt'],
    kW: ['kilowatt'],
    Hz: ['hertz'],
    Pa: ['pascal'],
    kPa: ['kilopascal'],
    'm³': ['cubicMetre'],
  }).flatMap(([symbol, codes]) => codes.map((code) => [code, symbol] as const)),
);

/** Formats a unit for display: `°C` for `Cel`, and `µg/m³` for `ug/m3`. Any other string is returned unchanged. */
export function unitToText(unit: string): string {
  return (
    symbols.get(unit) ??
    unit
      .replaceAll(
        /(?<=^|\/)([ck]?m|s)([23])(?=$|\/)/g,
        (_all, base: string, power) => base + (power === '2' ? '²' : '³'),
      )
      .replace(/^u(?=[gmsASV](?:$|\/))/, 'µ')
  );
}
