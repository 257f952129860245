"""Whether everybody can use the page that is open: by axe's rules in both colour schemes, without a mouse, and on its screen."""

from axe_playwright_python.sync_playwright import Axe

SCHEMES = [("light", {}), ("dark", {"runOnly": ["color-contrast", "link-in-text-block"]})]


def obstacles(page, place):
    """One line for each finding."""
    if page.evaluate("typeof axe") == "undefined":
        page.evaluate(Axe().axe_script)
    wrong = []
    for scheme, rules in SCHEMES:
        page.emulate_media(color_scheme=scheme)
        for rule in page.evaluate("async (rules) => (await axe.run({ ...rules, resultTypes: ['violations'], preload: false })).violations", rules):
            wrong += [f"{scheme} {place}: {rule['help']}: {node['html'][:200]}" for node in rule["nodes"]]
    wide = page.evaluate("document.documentElement.scrollWidth - innerWidth")
    wrong += [f"{place} is {wide} pixels too wide"] if wide > 0 else []
    return wrong + [f"{place}: Tab does not reach {control}" for control in unreached(page)]


def unreached(page):
    """Controls of the page, or of its open dialog, that the Tab key does not come to."""
    count = page.evaluate("""() => {
      const main = document.querySelector("dialog[open]") ?? document.querySelector("main");
      window.left = new Set([...main.querySelectorAll("a, button, input, select, textarea, summary, pre")].filter((one) => one.checkVisibility()));
      main.addEventListener("focusin", ({ target }) => left.delete(target));
      main.focus();
      // Tab stops at each of the eight parts of a date and time.
      return left.size + 7 * main.querySelectorAll("[type=datetime-local]").length;
    }""")
    for _ in range(count + 4):
        page.keyboard.press("Tab")
    return page.evaluate("[...left].filter((one) => one.isConnected).map((one) => one.outerHTML)")
