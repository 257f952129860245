// Runs in every page before the page's own scripts, and reports to watcher.py all that ever appears and looks wrong.

(() => {
  /** The text that JavaScript makes of a missing or mistyped value. */
  const BROKEN = /\b(undefined|NaN)\b|\[object \w+\]|Invalid Date/;

  function inspectText(node) {
    if (BROKEN.test(node.data)) reportToWatcher("broken", node.data);
  }

  function inspectElement(element) {
    for (const { name, value } of element.attributes) {
      if (BROKEN.test(value)) reportToWatcher("broken", `${name}="${value}"`);
    }
    if (typeof element.value === "string" && BROKEN.test(element.value)) reportToWatcher("broken", element.value);
    if (element.classList.contains("trouble")) reportToWatcher("trouble", element.textContent);
  }

  function inspect(node) {
    if (node instanceof Text) inspectText(node);
    if (node instanceof Element) inspectElement(node);
  }

  function inspectTree(node) {
    inspect(node);
    node.childNodes.forEach(inspectTree);
  }

  new MutationObserver((changes) => {
    for (const change of changes) {
      if (change.type === "childList") change.addedNodes.forEach(inspectTree);
      else inspect(change.target);
    }
  }).observe(document, { subtree: true, childList: true, characterData: true, attributes: true });
})();
