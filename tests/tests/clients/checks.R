
# Checks the results of the code blocks in docs/analyse/r.md, to which this file is appended.
stopifnot(
  nrow(datasets) == 3,
  identical(columns$ward$category$values[[1]], c("01", "02", "X1")),
  identical(by_ward$ward[1:3], c("01", "02", "X1")),
  abs(sum(by_ward$n[1:3]) - 24000) < 1000,
  is.null(rehearsal$epsilon),
  plan$epsilon <= 1.001,
  identical(fit$terms$term[1:2], c("(Intercept)", "age")),
  fit$terms$low[2] > 0,
  identical(dim(fit$covariance), c(3L, 3L)),
  identical(wards$groups$group, c("01", "02", "X1")),
  wards$groups$terms[[3]]$low[2] > 0,
  wards$heterogeneity$degrees_of_freedom[2] == 2,
  isTRUE(all.equal(decade$contrasts$estimate, 10 * fit$terms$estimate[2])),
  decade$tests$degrees_of_freedom == 2,
  identical(again$terms, fit$terms),
  length(curves$curves$points) == 2,
  grepl("<svg", paste(readLines("survival.svg"), collapse = "")),
  rates$low[rates$group == "male"] > rates$high[rates$group == "female"],
  "age, median (Q1 to Q3)" %in% read.csv("table1.csv")[[1]],
  quartiles$group[1] == "Overall" && abs(quartiles$median$estimate[1] - 54) < 2,
  status$state == "done",
  predictions[[1]][2] > predictions[[1]][1]
)
# A stored job keeps the unit of its rates, and another unit reuses its sums.
stored <- tributary("rates", "--job", incidence$job, "--json")
monthly <- tributary("rates", "Surv(days, back) ~ sex", "visits", "--time-in", "days", "--unit", "months", "--epsilon", 0.5, "--job", incidence$job, "--json")
stopifnot(
  stored$label == "per 1,000 person-years",
  identical(stored$rates, rates),
  monthly$job == incidence$job,
  isTRUE(all.equal(12 * monthly$rates$high, rates$high))
)
refusal <- try(tributary("query", "--format", "json", "SELECT AVG(agee) FROM visits"), silent = TRUE)
stopifnot(inherits(refusal, "try-error"), grepl("agee", refusal))
