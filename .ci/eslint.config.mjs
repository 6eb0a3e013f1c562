// The lints for all JavaScript of the repository. Types are checked by tsc.

const browser = [
  "document",
  "window",
  "location",
  "history",
  "navigator",
  "fetch",
  "EventSource",
  "requestAnimationFrame",
  "addEventListener",
  "matchMedia",
  "getComputedStyle",
  "devicePixelRatio",
  "innerWidth",
  "innerHeight",
  "scrollTo",
  "scrollBy",
  "setTimeout",
  "clearTimeout",
  "setInterval",
  "URL",
  "URLSearchParams",
  "Blob",
  "TextEncoder",
  "Element",
  "HTMLDialogElement",
  "console",
  "performance",
];
const node = [
  "require",
  "process",
  "console",
  "Buffer",
  "URL",
  "setTimeout",
  "performance",
];
const known = (names) =>
  Object.fromEntries(names.map((name) => [name, "readonly"]));

export default [
  {
    rules: {
      "no-undef": "error",
      "no-unused-vars": "error",
      "prefer-const": "error",
      "no-var": "error",
      eqeqeq: "error",
      "no-eval": "error",
      "no-implied-eval": "error",
      "no-shadow": "error",
      "no-useless-return": "error",
    },
  },
  { files: ["ctl/dashboard/web/**"], languageOptions: { globals: known(browser) } },
  {
    files: ["ctl/dashboard/tests/**"],
    languageOptions: { globals: known([...node, ...browser]) },
  },
  {
    files: ["manager/tests/**"],
    languageOptions: { sourceType: "commonjs", globals: known(node) },
  },
];
