// The lint rules: ESLint's recommended set, and a ban on every way to turn text into markup or code.

import { createRequire } from "node:module";

// Unlike `import`, `require` follows NODE_PATH. .ci/tools.sh installs the packages outside the checkout.
const js = createRequire(import.meta.url)("@eslint/js");

const MARKUP = ["innerHTML", "outerHTML", "insertAdjacentHTML", "setHTMLUnsafe", "parseHTMLUnsafe", "createContextualFragment", "srcdoc"];
const message = "Build content with `h` of lib/dom.js, which renders strings as text.";

export default [
  js.configs.recommended,
  {
    rules: {
      // The type checker reports undefined names, and knows the browser's globals.
      "no-undef": "off",
      eqeqeq: "error",
      "no-var": "error",
      "prefer-const": ["error", { destructuring: "all" }],
    },
  },
  {
    files: ["assets/**"],
    rules: {
      "no-console": "error",
      "no-eval": "error",
      "no-new-func": "error",
      "no-script-url": "error",
      "no-restricted-globals": ["error", { name: "DOMParser", message }, "alert", "confirm", "prompt"],
      "no-restricted-properties": [
        "error",
        ...MARKUP.map((property) => ({ property, message })),
        ...["write", "writeln"].map((property) => ({ object: "document", property, message })),
      ],
      "no-restricted-syntax": ["error", { selector: `Property[key.name=/^(${MARKUP.join("|")})$/]`, message }],
      "no-restricted-imports": [
        "error",
        { patterns: [{ regex: "^[^.]", message: "Import only the console's own modules, by relative path." }] },
      ],
    },
  },
];
