// Amounts in minor units, and the cash that guests are likely to hand over. This module does not touch the DOM.
import { DECIMAL_SEPARATOR } from "./catalogue.js";

const BANKNOTES = [5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000];
const TOP_UPS = [10, 20, 30, 40, 50];

let decimals = 2;
export const setDecimals = (number) => { decimals = number; };

// The minor units of a banknote's unit. Notes of a currency without decimals count in hundreds.
export const noteUnit = () => (decimals ? 10 ** decimals : 100);

export const toMinor = (text) => Math.round(Number(text) * 10 ** decimals);
// Commands and the keypad's input have a decimal point in every language. Only displayed amounts are localised.
export const localise = (amount) => amount.replace(".", DECIMAL_SEPARATOR);
export const money = (minor) => localise(typedMoney(minor));
export const typedMoney = (minor) => `${minor < 0 ? "−" : ""}${(Math.abs(minor) / 10 ** decimals).toFixed(decimals)}`;
export const roundMoney = (minor) => String(minor / 10 ** decimals);

// The sums above `due` that one kind of banknote makes, smallest first: 25, 30, 40, 50, ... for 23.50.
export function likelyCash(due) {
  const sums = BANKNOTES.map((note) => Math.ceil(due / (note * noteUnit())) * note * noteUnit());
  return [...new Set(sums)].filter((sum) => sum > due).sort((a, b) => a - b);
}

export const likelyTopUps = () => TOP_UPS.map((amount) => amount * noteUnit());
