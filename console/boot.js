// During a rolling upgrade, another version may serve this page's files. Reload if one fails to load.
addEventListener("error", (event) => {
  if (event.target instanceof HTMLScriptElement || event.target instanceof HTMLLinkElement) {
    setTimeout(() => location.reload(), 1000);
  }
}, true);
