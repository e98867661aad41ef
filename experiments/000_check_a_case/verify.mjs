// Auditors' scripts use this path, which earlier manuals gave.
import "../../tools/audit/double_spend/verify.mjs";
