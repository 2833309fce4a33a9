# Compares Cox models without noise with R's `coxph` and `cox.zph` on the pooled rows: public tables of the package
# survival, and a made-up cohort with many unequal strata and short intervals.
# Usage: Rscript cox.R PROGRAM, where PROGRAM is the path of `tributary`.

library(survival)

program <- normalizePath(commandArgs(trailingOnly = TRUE)[1])
setwd(tempdir())

# Fits `formula` in both programs. `id` identifies persons, and decides their agency. `in_r` is the formula in R.
compare <- function(name, rows, formula, options = c(), in_r = formula) {
  rows$agency <- c("east", "north", "south")[rows$id %% 3 + 1]
  for (agency in unique(rows$agency)) {
    dir.create(file.path(name, agency), recursive = TRUE)
    own <- rows[rows$agency == agency, intersect(names(rows), c("id", "w", all.vars(as.formula(formula))))]
    write.csv(own, file.path(name, agency, "rows.csv"), row.names = FALSE, na = "")
  }
  arguments <- c("regress", "--data", name, "--epsilon", "none", "--ph-test", "--json", options, formula, "rows")
  stopifnot(system2(program, shQuote(arguments), stdout = "fit.json", stderr = FALSE) == 0)
  found <- jsonlite::fromJSON("fit.json")

  rows$unit <- if ("--person" %in% options) rows$id else seq_len(nrow(rows))
  if (!"--weight" %in% options) rows$w <- 1
  expected <- suppressWarnings(coxph(as.formula(in_r), rows, weights = w, cluster = unit, model = TRUE, x = TRUE))
  errors <- sqrt(diag(vcov(expected)))
  stopifnot(found$events == expected$nevent, found$records == expected$n)
  distances <- c(max(abs(found$terms$estimate - coef(expected)) / errors), max(abs(found$terms$std_error / errors - 1)))
  tests <- cox.zph(expected)$table
  ours <- rbind(found$ph_test$terms, as.data.frame(found$ph_test$global))
  stopifnot(ours$degrees_of_freedom == tests[, "df"])
  # The square root of a statistic is on the scale of a standard error.
  gap <- max(abs(sqrt(ours$statistic) - sqrt(tests[, "chisq"])))
  cat(sprintf(
    "%-16s %6d rows: coefficients within %.4f standard errors, errors within %.2f %%, %s tests within %.3f\n",
    name, expected$n, distances[1], 100 * distances[2], found$ph_test$variance, gap
  ))
  # A robust variance, which `cox.zph` lacks, gives another statistic.
  stopifnot(distances < c(0.05, 0.02), found$ph_test$variance == "robust" || gap < 0.05)
}
numbered <- function(rows) cbind(rows[names(rows) != "id"], id = seq_len(nrow(rows)))

compare("veteran", numbered(veteran), "Surv(time, status) ~ trt + karno + age + strata(celltype)")
compare("rotterdam", numbered(rotterdam), "Surv(dtime, death) ~ age + nodes + hormon + factor(grade)")
transplants <- transform(heart, transplant = as.numeric(transplant == 1))
compare("heart", transplants, "Surv(start, stop, event) ~ age + year + transplant + strata(surgery)")
infections <- transform(cgd, treat = as.numeric(treat == "rIFN-g"), center = as.integer(center))
compare("cgd", infections, "Surv(tstart, tstop, status) ~ treat + age + strata(center)", c("--person", "id"))
# Three persons have no follow-up, which both programs leave out.
ages <- numbered(transform(flchain, exit = age + futime / 365.25))
compare("flchain", ages, "Surv(age, exit, death) ~ log(kappa) + log(lambda) + creatinine + strata(sex, mgus)")

set.seed(1)
n <- 20000
site <- floor(51^runif(n))
cohort <- data.frame(id = 1:n, site, x = rnorm(n) + site / 25, z = rbinom(n, 1, 0.2 + site / 100), w = runif(n, 0.5, 3))
wait <- rweibull(n, 0.7 + site / 40, 12 * exp(-0.4 * cohort$x + 0.5 * cohort$z))
cohort <- transform(cohort, time = round(pmin(wait, 8) + 0.001, 5), died = as.numeric(wait < 8))
compare("sites", cohort, "Surv(time, died) ~ x + z + strata(site)")
compare("weighted", cohort, "Surv(time, died) ~ x + z + strata(site)", c("--weight", "w"))
compare("agencies", cohort, "Surv(time, died) ~ x + z", "--agency-strata", "Surv(time, died) ~ x + z + strata(agency)")
quarters <- survSplit(Surv(time, died) ~ ., cohort[1:4000, ], cut = seq(0.25, 8, 0.25), start = "start")
quarters$dose <- quarters$z * sqrt(quarters$start)
compare("quarters", quarters, "Surv(start, time, died) ~ x + z + dose + strata(site)", c("--person", "id"))
