// Protects what was typed: asks before a long form is left, and leads back to one that was previewed.

const LONG_FORM_FIELDS_MIN = 3;
const DRAFT_PREFIX = "draft ";
const IS_FROM_HISTORY = performance.getEntriesByType("navigation")[0]?.type === "back_forward";

const element = (id) => document.getElementById(id);
const create = (tag, properties) => Object.assign(document.createElement(tag), properties);

/** The long forms with input that leaving the page would lose. */
export const unsavedForms = new Set();

function isLong(form) {
  if (!form?.matches('[method=post]:not([action="/confirm"])')) return false;
  const fields = [...form.querySelectorAll("select, input:not([type=hidden], [type=radio], [type=checkbox])")];
  return fields.length >= LONG_FORM_FIELDS_MIN || fields.some((field) => field.closest("form table"));
}

/** Ask before a long form's input is lost. Submitting it or choosing its Cancel link needs no question. */
function guardLongForms() {
  const watch = (form) => isLong(form) && unsavedForms.add(form);
  document.querySelectorAll("form[data-draft]").forEach(watch);
  addEventListener("input", ({ target }) => target.matches("[data-view]") || watch(target.form));
  addEventListener("formdata", ({ target, formData }) => isLong(target) && formData.set("_long", "on"));
  addEventListener("submit", ({ target, defaultPrevented }) => defaultPrevented || unsavedForms.delete(target));
  addEventListener("click", ({ target }) => unsavedForms.delete(target.closest("a[data-discard]")?.closest("form")));
  addEventListener("beforeunload", (event) => {
    if ([...unsavedForms].some((form) => form.isConnected)) event.preventDefault();
  });
}

/** The office keeps a previewed form. This tab remembers its address, until it is confirmed, reopened or discarded. */
function rememberDraft(link) {
  const key = DRAFT_PREFIX + link.dataset.form;
  if (!IS_FROM_HISTORY) sessionStorage.setItem(key, JSON.stringify({ address: link.href, label: link.dataset.label }));
  link.closest("form").addEventListener("submit", () => sessionStorage.removeItem(key));
}

/** Split an address into its page, and the job whose result or draft that page shows. */
function pageAndJob(address) {
  const { pathname, searchParams } = new URL(address);
  const job = searchParams.get("job");
  searchParams.delete("job");
  return [`${pathname}?${searchParams}`, job];
}

function showDraftNotice(...parts) {
  const notice = create("p", { className: "notice warning draft" });
  notice.append(...parts);
  element("outage").after(notice);
}

/** Open a remembered draft in place of its form, unless that would hide a new result. Any other page leads to it. */
function recallDrafts(isFromHistory) {
  const [page, job] = pageAndJob(location.href);
  for (const notice of document.querySelectorAll(".notice.draft")) notice.remove();
  for (const key of Object.keys(sessionStorage).filter((name) => name.startsWith(DRAFT_PREFIX))) {
    const { address, label } = JSON.parse(sessionStorage.getItem(key));
    const [draftPage, draftJob] = pageAndJob(address);
    if (draftPage === page && draftJob === job) {
      sessionStorage.removeItem(key);
      if (!document.querySelector("[data-draft]"))
        showDraftNotice("The office no longer has that draft. Enter it again.");
    } else if (draftPage === page && (!job || isFromHistory)) {
      unsavedForms.clear();
      return location.replace(address + location.hash);
    } else if (key !== DRAFT_PREFIX + element("go-back")?.dataset.form) {
      const link = create("a", { className: "button", href: address, textContent: "Return to the draft" });
      const discard = create("button", { textContent: "Discard it" });
      discard.addEventListener("click", () => {
        sessionStorage.removeItem(key);
        discard.parentElement.remove();
      });
      showDraftNotice(`Not confirmed yet: ${label}. `, link, " ", discard);
    }
  }
}

/** A browser would join a pasted column of 5 and 120 to "5 120", which is a number too. */
function refuseSeveralNumbers(event) {
  const { target, clipboardData, defaultPrevented } = event;
  const text = clipboardData.getData("text/plain");
  if (defaultPrevented || !target.matches("input") || /\p{L}/u.test(text) || !/\d *[\t\r\n]\s*\d/.test(text)) return;
  event.preventDefault();
  target.setCustomValidity("You copied several numbers, so nothing was pasted. This field takes one.");
  target.reportValidity();
  for (const type of ["keydown", "input", "blur"]) {
    target.addEventListener(type, () => target.setCustomValidity(""), { once: true });
  }
}

export function protectInput() {
  guardLongForms();
  addEventListener("paste", refuseSeveralNumbers);
  // A browser cannot point to a folded field, such as a PIN that must be typed again.
  addEventListener("invalid", ({ target }) => target.closest("details")?.setAttribute("open", ""), { capture: true });
  if (element("go-back")?.dataset.form) rememberDraft(element("go-back"));
  if (element("sync") && !element("working")) {
    recallDrafts(IS_FROM_HISTORY);
    addEventListener("pageshow", ({ persisted }) => persisted && recallDrafts(true));
  }
}
