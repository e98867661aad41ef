"""`tapmesh dashboard`: the night report as a live web page.

`feed` reads reports on demand, `page` renders them, and `server` hands the result to `dashboard.js`, which polls.
"""
