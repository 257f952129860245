/** @file Formats numbers, times and names for display. */

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const WHOLE = new Intl.NumberFormat("en");
const DAY = new Intl.DateTimeFormat("en", { day: "numeric", month: "short", year: "numeric" });
const TIME = new Intl.DateTimeFormat("en", { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
const SECONDS = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });
const DAY_AND_TIME = new Intl.DateTimeFormat("en", { day: "numeric", month: "short", hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
const FULL = new Intl.DateTimeFormat("en", { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" });

/** @param {number} bytes */
export function size(bytes) {
  let unit = 0;
  while (bytes >= 1024 && unit < UNITS.length - 1) {
    bytes /= 1024;
    unit += 1;
  }
  return `${unit && bytes < 10 ? bytes.toFixed(1) : Math.round(bytes)} ${UNITS[unit]}`;
}

/** @param {number} number */
export function count(number) {
  return WHOLE.format(number);
}

/** @param {number} number @param {string} one @param {string} [many] */
export function several(number, one, many = `${one}s`) {
  return `${count(number)} ${number === 1 ? one : many}`;
}

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.floor(ms / 1000);
  return seconds < 120 ? `${seconds} s` : seconds < 7200 ? `${Math.floor(seconds / 60)} min` : `${count(Math.floor(seconds / 3600))} h`;
}

/** Today with its time, other days by their date.
 * @param {string | number | Date} when */
export function moment(when) {
  const at = new Date(when);
  return at.toDateString() === new Date().toDateString() ? `Today, ${TIME.format(at)}` : DAY.format(at);
}

/** @param {string | number | Date} when */
export function exact(when) {
  return FULL.format(new Date(when));
}

/** A time on an axis, as precise as the length of the axis calls for.
 * @param {number} when @param {number} span in milliseconds */
export function clock(when, span) {
  return (span < 600_000 ? SECONDS : span < 43_200_000 ? TIME : DAY_AND_TIME).format(when);
}

/** The last part of a key or folder.
 * @param {string} key */
export function name(key) {
  const parts = key.replace(/\/$/, "").split("/");
  return parts[parts.length - 1] + (key.endsWith("/") ? "/" : "");
}
